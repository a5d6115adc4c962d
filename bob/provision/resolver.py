"""Host DNS configuration: Consul first, then the host's previous resolvers."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import ip_address

from bob.provision.agents import LOOPBACK
from bob.provision.rendering import NodeFile, render, text_file

RESOLV_CONF = "/etc/resolv.conf"
# Named to sort last, so that it overrides the site's own drop-ins.
RESOLVED_DROP_IN = "/etc/systemd/resolved.conf.d/zz-bob.conf"
FORMER_DROP_IN = "/etc/systemd/resolved.conf.d/bob.conf"
STUB = "127.0.0.53"  # systemd-resolved itself

MAX_NAMESERVERS = 3  # libc ignores further ones (MAXNS in resolv.h)


@dataclass(frozen=True)
class Resolver:
    """A host's DNS configuration before Bob changed it."""

    upstream: tuple[str, ...] = ()
    """Nameserver addresses, in order of preference."""
    search: tuple[str, ...] = ()
    """Search domains."""
    resolved: bool = False
    """Whether /etc/resolv.conf is a symlink managed by systemd-resolved."""

    def recursors(self) -> tuple[str, ...]:
        """Return the upstream resolvers to which Consul forwards.

        Excludes Consul itself and the systemd-resolved stub, and keeps only as many as `file` does,
        so the result is the same before and after Bob changes the host. Also drops invalid entries,
        which libc ignores but which would stop Consul from starting.
        """
        others = dict.fromkeys(one for one in self.upstream if _is_other(one))
        return tuple(others)[: MAX_NAMESERVERS - 1]

    def file(self) -> tuple[str, str]:
        """Return the path and content of the file that makes libc query Consul.

        With systemd-resolved, this is a drop-in that takes effect when the service restarts. The
        site's global resolvers would also receive `*.consul` queries, so Consul replaces them and
        forwards other queries to them. Per-link resolvers stay.

        Otherwise it is /etc/resolv.conf, with Consul first and the previous resolvers as a
        fallback.
        """
        if self.resolved:
            return RESOLVED_DROP_IN, render(
                "resolved.conf.j2", address=LOOPBACK, alone=bool(self.recursors())
            )
        servers = (LOOPBACK, *self.recursors())
        return RESOLV_CONF, render("resolv.conf.j2", search=self.search, servers=servers)


def uses_resolved(link: str) -> bool:
    """Return whether this symlink target of /etc/resolv.conf belongs to systemd-resolved."""
    return "systemd/resolve" in link


def _is_other(resolver: str) -> bool:
    try:
        return resolver not in (LOOPBACK, STUB) and not ip_address(resolver).is_unspecified
    except ValueError:
        return False


def read_resolver(text: str) -> Resolver:
    """Parse a resolv.conf. As in libc, the last `search` or `domain` line wins."""
    rows = [line.split() for line in text.splitlines()]
    domains = [row[1:] for row in rows if row[:1] in (["search"], ["domain"])]
    return Resolver(
        upstream=tuple(row[1] for row in rows if len(row) > 1 and row[0] == "nameserver"),
        search=tuple(domains[-1]) if domains else (),
    )


def resolver_file(resolver: Resolver) -> NodeFile:
    """Return the file that points the host at Consul. Write it last, once Consul responds."""
    path, content = resolver.file()
    return text_file(path, content)
