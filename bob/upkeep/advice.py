"""What `bob doctor` says about the cluster's security settings."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from bob.clients.consul import Consul
from bob.firewall.policy import Policy
from bob.keys import FIREWALL_KEY, OWN_CERTIFICATE_KEY, ROUTINES
from bob.provision.certificates import end_of
from bob.services.catalogue import Catalogue
from bob.services.specs import read_specs
from bob.services.tls.endpoint import listeners
from bob.services.tls.switch import without_tls
from healthcheck.findings import Finding, Level

WARN_BEFORE = timedelta(days=21)


@dataclass(frozen=True)
class Security:
    """The cluster's security settings.

    `plain_http` means that HTTP is served alongside HTTPS. `own_until` is when the operator's
    certificate expires. `acme` means that Bob renews that certificate and reports failures
    separately.
    """

    policy: Policy | None
    without_tls: tuple[str, ...] = ()
    plain_http: bool = False
    own_until: datetime | None = None
    acme: bool = False


def sense(consul: Consul, catalogue: Catalogue) -> Security:
    """Read the security settings. Raises `BobError` if Consul does not respond."""
    policy, offered = None, listeners(consul)
    with suppress(ValueError):  # the robot replaces a damaged policy
        policy = Policy.parse(entry.value) if (entry := consul.kv.get(FIREWALL_KEY)) else None
    own = consul.kv.get(OWN_CERTIFICATE_KEY)
    return Security(
        policy,
        tuple(without_tls(catalogue, read_specs(consul))),
        plain_http=offered.plain and offered.https_port is not None,
        own_until=end_of(own.value) if own else None,
        acme=bool(own and consul.kv.get(f"{ROUTINES}acme")),
    )


def decide(found: Security, now: datetime) -> Iterator[Finding]:
    """Yield the findings. A merely weaker setting is a note and does not affect the exit code."""
    if found.own_until and found.own_until - now < (timedelta() if found.acme else WARN_BEFORE):
        over = found.own_until < now
        yield Finding(
            Level.CRITICAL if over else Level.WARNING,
            "HTTPS certificate",
            f"{'expired' if over else 'expires'} on {found.own_until:%F}",
            "Install a renewed one: bob certificate set FILE --key FILE",
        )
    if found.without_tls:
        yield Finding(
            Level.NOTE,
            "TLS",
            f"not used yet by {', '.join(found.without_tls)}",
            f"bob deploy {' '.join(found.without_tls)}",
        )
    elif found.plain_http:
        yield Finding(
            Level.NOTE,
            "plain HTTP",
            "port 8080 accepts passwords and tokens unencrypted",
            "When your scripts use HTTPS: bob config set haproxy plain_http=false",
        )
    if found.policy is None:
        return
    if not found.policy.enabled:
        yield Finding(
            Level.NOTE,
            "firewall",
            "is disabled, so internal ports are open to everyone",
            "Remove `enabled: false` from cluster.yaml, then: bob apply",
        )
    elif stores := found.policy.legacy:
        yield Finding(
            Level.NOTE,
            "firewall",
            f"anyone can try to log in to {', '.join(stores)}",
            "List their outside clients in cluster.yaml, like "
            "`firewall: {clients: trusted, trusted: [10.0.0.5]}`, then: bob apply",
        )
