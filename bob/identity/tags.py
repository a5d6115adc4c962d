"""Bob's settings of a Keystone domain, as tags like TOPIC:KEY=VALUE. It takes no other field."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote, unquote

from bob.clients.openstack import IDENTITY, Client, Json


def read(domain: Json, topic: str) -> dict[str, str]:
    """Return a domain's settings on one topic, sorted by key."""
    own = (
        each.partition(":")[2] for each in domain.get("tags", ()) if each.startswith(f"{topic}:")
    )
    return {key: unquote(value) for key, _, value in sorted(each.partition("=") for each in own)}


def encoded(topic: str, values: Mapping[str, object]) -> list[str]:
    """Return settings as tags, which cannot contain / or a comma."""
    return [f"{topic}:{key}={quote(str(value), safe=':')}" for key, value in values.items()]


def store(api: Client, domain: str, topic: str, values: Mapping[str, object]) -> None:
    """Replace a domain's settings on one topic."""
    known = api.ask(IDENTITY, "GET", path := f"/domains/{domain}")["domain"]["tags"]
    others = [each for each in known if not each.startswith(f"{topic}:")]
    api.ask(IDENTITY, "PATCH", path, {"domain": {"tags": others + encoded(topic, values)}})
