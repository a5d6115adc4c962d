"""Redacts the cluster's known secrets, and anything that looks like one, from text. No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from urllib.parse import quote

REDACTED = "[redacted]"
SHORTEST = 6
PUBLIC_FIELDS = frozenset({
    "schema", "cluster", "name", "address", "user", "username", "project", "user_domain",
    "project_domain", "region", "interface", "auth_url", "prefix",
})  # fmt: skip
PATTERNS = re.compile(
    r"-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]{0,20000}?(?:-----END [A-Z ]*-----|\Z)"
    r"|(?<=://)[^/@\s\"]+(?=@)"
    r"|\bgAAAAA[\w=-]{20,}"  # Keystone
    r"|\bAQ[A-Za-z0-9+/]{36}=="  # Ceph
    r"|\b(?:Basic|Bearer) [\w+/=.-]{12,}"
)
ASSIGNMENT = re.compile(
    r"""(?i)((?:pass(?:word|wd|phrase)?|secret|token|cookie|[_-]key)\\?["']?(?: ?[=:] ?|%3D))"""
    r"""(?:(\\?["'])[^"'\\\n]+|(?!null\b|true\b|false\b)[^\s"'\\,&;{\[]+)"""
)


def values_in(stored: str) -> Iterator[str]:
    """Yield the secrets in a stored value, which may be JSON."""
    try:
        pending = [json.loads(stored) if stored.startswith(("{", "[")) else stored]
    except ValueError:
        pending = [stored]
    while pending:
        match pending.pop():
            case dict(fields):
                pending += [value for name, value in fields.items() if name not in PUBLIC_FIELDS]
            case list(items):
                pending += items
            case str(text) if "\n" not in text.strip():  # `PATTERNS` covers multi-line keys
                yield text.strip()


class Redactor:
    """A callable that redacts the stored secrets and secret-like patterns from a text."""

    def __init__(self, stored: Iterable[str]) -> None:
        values = {each for text in stored for each in values_in(text) if len(each) >= SHORTEST}
        forms = {f for each in values for f in (each, quote(each, safe=""), json.dumps(each)[1:-1])}
        self._secrets = sorted(forms, key=len, reverse=True)

    def __call__(self, text: str) -> str:
        for secret in self._secrets:
            text = text.replace(secret, REDACTED)
        return ASSIGNMENT.sub(rf"\1\2{REDACTED}", PATTERNS.sub(REDACTED, text))
