"""Where Consul 1.14, which sandboxes may run, differs from the version that Bob is written for."""

from __future__ import annotations

from dataclasses import dataclass

# How 1.14 reports a missing policy, role or token, with status 403. Every version uses the same
# words for a caller whose own token is unknown.
ACL_NOT_FOUND = "ACL not found"


@dataclass(frozen=True)
class Dialect:
    """The configuration keys of one version.

    `dns_token` is the key below `acl.tokens` whose token answers DNS queries. Where that is
    `default`, a request without a token can list nodes and services, too.
    `limits_rejoin_age`: it knows `server_rejoin_age_max`.
    """

    dns_token: str
    limits_rejoin_age: bool


def dialect_of(version: str) -> Dialect:
    """The dialect of a version like 1.22.3."""
    release = tuple(int(part) for part in version.split(".")[:2])
    return Dialect(
        dns_token="dns" if release >= (1, 17) else "default",
        limits_rejoin_age=release >= (1, 16),
    )
