"""Sends one message with apprise.

Runs as a child process that reads its arguments from stdin, because the library is large and a
target can hang.
"""

from __future__ import annotations

import io
import json
import logging
import os
import re
import ssl
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from http import HTTPStatus
from typing import Any

import apprise
import requests

from bob.alerts import mail_urls
from bob.alerts.progress import EVERYBODY, Outcome
from bob.monitoring.webhooks import is_http

TYPES = {"critical": "failure", "resolved": "success", "info": "info"}
# The library's messages can quote the URL, so only these parts of them are passed on.
REASON = re.compile(
    r"(?<=\()[45]\d\d(?=, b)|Connection refused|timed out|certificate verify failed"
    r"|Name or service not known|name resolution|No route to host|Network is unreachable"
    r"|STARTTLS extension not supported|Unable to connect to proxy|Tunnel connection failed: \d+"
)
SMTP_REFUSAL = re.compile(r"55\d")  # mailbox or message rejected; 53x is a login failure
HTTP_REFUSALS = (400, 413, 422)
BUSY_ERRCODES = (-1, 45009)  # WeCom's "system busy" and its rate limit
KEEP_METHOD = (HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PERMANENT_REDIRECT)
MATTERMOST = re.compile(r"http(s?://[^?#]+)/hooks(/[a-z0-9]{26})/?")
UNEXPLAINED = "the delivery failed"
TIMEOUT = 10.0


def plugin(url: str) -> Any:
    """Return apprise's plugin for a URL, or None for a generic webhook or an invalid URL."""
    asset = apprise.AppriseAsset(app_id="Bob", app_desc="Bob", image_url_mask="", image_url_logo="")
    if mail_urls.is_mail(url):
        url = mail_urls.normalise(url)
    elif hook := MATTERMOST.fullmatch(url):
        url = f"mmost{hook[1]}{hook[2]}"
    return apprise.Apprise.instantiate(url, asset)


def service_of(url: str) -> str | None:
    """Return the URL's service, like "Slack", "mail" or "webhook", or None if it is unusable."""
    if (found := plugin(url)) is None:
        return "webhook" if is_http(url) else None
    if mail_urls.is_mail(url):
        return "mail" if found.smtp_host and found.targets and not found.invalid_targets else None
    name = str(found.service_name)
    return ("webhook" if name == "JSON" else name) if found.enabled else None


def send(
    url: str, level: str, title: str, body: str, recipients: Sequence[str]
) -> dict[str, Outcome]:
    """Send a message to these addresses of a mail target, or to the whole target."""
    kind = apprise.NotifyType(TYPES.get(level, "warning"))
    if (target := plugin(url)) is None:
        if not is_http(url):
            return {EVERYBODY: Outcome("the URL is not supported")}
        return {EVERYBODY: _attempt(partial(_post, url, kind.value, title, body))}
    if "overflow=" not in url:  # otherwise a long message would be rejected
        target.overflow_mode = apprise.OverflowMode.TRUNCATE

    def notify() -> bool:
        text = apprise.NotifyFormat.TEXT
        return bool(apprise.Apprise(target).notify(body, title, kind, body_format=text))

    if not mail_urls.is_mail(url) or not target.targets:
        return {EVERYBODY: _attempt(notify)}
    if "format=" not in url:
        target.notify_format = apprise.NotifyFormat.TEXT
    # Send one mail per address, so that each has its own outcome.
    names = {address: name for name, address in target.targets}
    names = dict.fromkeys(sorted(target.cc | target.bcc), False) | names
    target.cc, target.bcc, target.request_rate_per_sec = set(), set(), 0
    outcomes, unreachable = {}, None
    for address in recipients or names:
        target.targets = [(names.get(address, False), address)]
        outcomes[address] = outcome = unreachable or _attempt(notify)
        if outcome.error not in ("", UNEXPLAINED) and not outcome.error.isdigit():
            unreachable = outcome
    return outcomes


def _post(url: str, kind: str, title: str, body: str) -> bool:
    """Call a generic webhook. apprise's JSON plugin would rewrite the query."""
    document = {"version": "1.0", "title": title, "message": body, "attachments": [], "type": kind}
    try:
        requests.post(url, json=document, headers={"User-Agent": "Bob"}, timeout=TIMEOUT)
    except requests.RequestException as error:
        logging.getLogger(__name__).warning("%s", error)
        return False
    return True


def _attempt(deliver: Callable[[], bool]) -> Outcome:
    """Call `deliver`, and derive the outcome from its result, log and last HTTP response."""
    log = io.StringIO()
    logging.basicConfig(stream=log, level=logging.DEBUG, force=True)
    _Session.last = None
    delivered = deliver()
    if _Session.last is not None and (rejection := _rejection(_Session.last)):
        return rejection
    if delivered:
        return Outcome()
    reason = ", ".join(dict.fromkeys(REASON.findall(log.getvalue())))
    return Outcome(reason or UNEXPLAINED, bool(SMTP_REFUSAL.fullmatch(reason)))


def _rejection(response: requests.Response) -> Outcome | None:
    status = response.status_code
    if response.is_redirect:
        return Outcome(f"HTTP {status}: it redirects, so use the new URL")
    if status >= HTTPStatus.MULTIPLE_CHOICES:
        return Outcome(f"HTTP {status}", status in HTTP_REFUSALS)
    # WeCom and DingTalk report errors in the body of a 200.
    with suppress(ValueError, AttributeError):
        if isinstance(code := response.json().get("errcode"), int) and code:
            return Outcome(f"errcode {code}", code not in BUSY_ERRCODES)
    return None


class _Session(requests.Session):
    """Keeps the last response, and follows no redirect that would turn a POST into an empty GET."""

    last: requests.Response | None = None

    def get_redirect_target(self, resp: requests.Response) -> str | None:
        """Return the redirect URL, or None if following it would drop the request body."""
        safe = resp.status_code in KEEP_METHOD or resp.request.method == "GET"
        return super().get_redirect_target(resp) if safe else None

    def send(self, request: requests.PreparedRequest, **kwargs: Any) -> requests.Response:
        """Send a request and store its response in `last`."""
        _Session.last = None
        _Session.last = super().send(request, **kwargs)
        return _Session.last


def main() -> None:
    """Send the message on stdin, and print the outcomes."""
    arguments = json.load(sys.stdin)
    os.environ.update(arguments.pop("environment"))
    if trusted := ssl.get_default_verify_paths().cafile:
        os.environ.setdefault("REQUESTS_CA_BUNDLE", trusted)
    # apprise's plugins call requests.post, which instantiates this class.
    requests.sessions.Session = _Session  # type: ignore[misc]
    json.dump({name: asdict(each) for name, each in send(**arguments).items()}, sys.stdout)


if __name__ == "__main__":
    main()
