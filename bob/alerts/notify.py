"""Sends one message with apprise. It runs as a child, with its arguments on stdin: the library is
large, and a target can hang."""

from __future__ import annotations

import io
import json
import logging
import os
import re
import ssl
import sys
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import apprise

TYPES = {"critical": "failure", "resolved": "success", "info": "info"}
# The library's messages can quote the URL, so only these parts of them are passed on.
REASON = re.compile(
    r"error[= ]\d{3}|(?<=\()[45]\d\d(?=, b)|Connection refused|timed out|certificate verify failed"
    r"|Name or service not known|name resolution|No route to host|Network is unreachable"
    r"|STARTTLS extension not supported"
)


def plugin(url: str) -> Any:
    """None for an invalid URL. An HTTP URL of no known service is a JSON webhook."""
    asset = apprise.AppriseAsset(app_id="Bob", app_desc="Bob", image_url_mask="", image_url_logo="")
    found = apprise.Apprise.instantiate(url, asset)
    if found is None and url.startswith(("http://", "https://")):
        parts = urlsplit(url)
        query = urlencode([(f"-{name}", value) for name, value in parse_qsl(parts.query)])
        webhook = parts._replace(scheme=parts.scheme.replace("http", "json"), query=query)
        found = apprise.Apprise.instantiate(webhook.geturl(), asset)
    return found


def send(url: str, level: str, title: str, body: str) -> str:
    """Why it failed, or ""."""
    if (target := plugin(url)) is None:
        return "the URL is not supported"
    if "overflow=" not in url:  # a message that is refused as too long would block all later ones
        target.overflow_mode = apprise.OverflowMode.TRUNCATE
    if url.startswith("mailto") and "format=" not in url:
        target.notify_format = apprise.NotifyFormat.TEXT
    sender, log = apprise.Apprise(target), io.StringIO()
    logging.basicConfig(stream=log, level=logging.DEBUG, force=True)
    kind = apprise.NotifyType(TYPES.get(level, "warning"))
    if sender.notify(body, title, kind, body_format=apprise.NotifyFormat.TEXT):
        return ""
    return ", ".join(dict.fromkeys(REASON.findall(log.getvalue()))) or "the delivery failed"


if __name__ == "__main__":
    if trusted := ssl.get_default_verify_paths().cafile:
        os.environ.setdefault("REQUESTS_CA_BUNDLE", trusted)
    sys.stdout.write(send(**json.load(sys.stdin)))
