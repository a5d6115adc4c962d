"""Differences between Consul 1.14, which sandboxes may run, and the version Bob targets."""

from __future__ import annotations

from dataclasses import dataclass

# How 1.14 reports a missing policy, role or token, with status 403. Every version uses the same
# words for a caller whose own token is unknown.
ACL_NOT_FOUND = "ACL not found"


@dataclass(frozen=True)
class Dialect:
    """The configuration keys that a Consul version supports.

    `dns_token` is the key under `acl.tokens` for the token used by DNS queries. If that is
    `default`, anonymous requests can also list nodes and services. `limits_rejoin_age` is true if
    the version supports `server_rejoin_age_max`.
    """

    dns_token: str
    limits_rejoin_age: bool


def dialect_of(version: str) -> Dialect:
    """Return the dialect for a version such as 1.22.3."""
    release = tuple(int(part) for part in version.split(".")[:2])
    return Dialect(
        dns_token="dns" if release >= (1, 17) else "default",
        limits_rejoin_age=release >= (1, 16),
    )
