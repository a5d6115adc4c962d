"""Normalises and validates mail URLs that apprise would otherwise misparse. Pure."""

from __future__ import annotations

import re
from urllib.parse import quote, unquote

from bob.errors import UsageError

URL = re.compile(
    r"(?P<scheme>mailtos?://)(?:(?P<login>[^/?#]*)@)?"
    r"(?P<host>[\w.-]*|\[[0-9a-f:]+\])(?P<port>:\d+)?(?P<path>/[^?#]*)?(?:\?(?P<query>[^#]*))?",
    re.IGNORECASE,
)
KEY = re.compile(r"[+:-]?[\w-]+")
ADDRESS = re.compile(r"[^\s@]+@[^\s@]+")
NAMED = re.compile(r'(?:"[^"]*"\s*|[^,;<>"@]*)<([^<>]*)>')
RECIPIENTS = ("to", "cc", "bcc")
IMPLICIT_TLS = ":465"
ESCAPES = "In the login, write / as %2F, ? as %3F, # as %23, % as %25 and @ as %40."


def is_mail(url: str) -> bool:
    """Whether the URL's scheme is mailto or mailtos."""
    return url.lower().startswith(("mailto://", "mailtos://"))


def normalise(url: str) -> str:
    """Escape the login, join repeated recipients, and choose implicit TLS for port 465."""
    if not (parts := URL.fullmatch(url)):
        return url
    login = ""
    if parts["login"]:
        login = ":".join(quote(unquote(each), safe="") for each in parts["login"].split(":", 1))
    query = _query(parts["query"])
    if parts["port"] == IMPLICIT_TLS:
        query.setdefault("mode", "ssl")
    server = f"{parts['host']}{parts['port'] or ''}{parts['path'] or ''}"
    options = "&".join(f"{key}={value}" for key, value in query.items())
    return f"{parts['scheme']}{login}{'@' * bool(login)}{server}{'?' * bool(options)}{options}"


def check(url: str) -> None:
    """Raise `UsageError`, without quoting the URL, if its login or a recipient would be lost."""
    parts = URL.fullmatch(url)
    query = _query(parts["query"]) if parts else {}
    path = [each for each in ((parts and parts["path"]) or "").split("/") if each]
    if not parts or (path and _may_be_login(parts)) or not all(map(KEY.fullmatch, query)):
        raise UsageError("cannot tell this mail URL's login from its server", cure=ESCAPES)
    for key, text in [*(("path", each) for each in path), *query.items()]:
        if key in ("path", *RECIPIENTS) and not _are_addresses(unquote(text)):
            raise UsageError(
                f"a recipient in this URL's {key} is not a mail address",
                cure="Write recipients like to=ops@example.net,dev@example.net. " + ESCAPES,
            )


def _query(text: str | None) -> dict[str, str]:
    found: dict[str, str] = {}
    for pair in filter(None, (text or "").split("&")):
        key, _, value = pair.partition("=")
        key = key.lower() if key[:1].isalpha() else key  # +Name sets a header
        found[key] = f"{found[key]},{value}" if key in RECIPIENTS and key in found else value
    return found


def _may_be_login(parts: re.Match[str]) -> bool:
    """Whether the parsed host may really be part of a login with an unescaped slash."""
    unqualified = "." not in parts["host"] and parts["host"] not in ("localhost", "_")
    return unqualified or bool(parts["port"] and parts["login"] and ":" not in parts["login"])


def _are_addresses(text: str) -> bool:
    addresses = re.findall(r"[^\s,;]+", NAMED.sub(r" \1 ", text))
    return bool(addresses) and all(ADDRESS.fullmatch(each) for each in addresses)
