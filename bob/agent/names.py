"""Keeps `*.consul` resolving on this host when its resolver configuration is overwritten.

DHCP clients, NetworkManager, resolvconf, cloud-init and administrators rewrite /etc/resolv.conf
with only the site's resolvers. Those resolvers are kept, after Consul.
"""

from __future__ import annotations

import json

from bob import logs
from bob.agent import files
from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.provision import consul_config
from bob.provision.agents import LOOPBACK, consul_agent
from bob.provision.resolver import (
    FORMER_DROP_IN,
    RESOLV_CONF,
    Resolver,
    read_resolver,
    resolver_file,
    uses_resolved,
)
from inventory import NetworkName

LOOK_SECONDS = 10.0
RESTART_SECONDS = 30.0


def works(machine: Machine) -> Works:
    """Return the worker that repairs the resolver configuration."""

    def look() -> None:
        if mend(machine):
            logs.get().info("resolver switched back to Consul")

    expected = (BobError, OSError, ValueError)  # healthcheck reports the problem
    return repeated("names", look, LOOK_SECONDS, expected)


def mend(machine: Machine) -> bool:
    """Make Consul the host's first resolver again. Return False if it already is."""
    place = machine.path(RESOLV_CONF)
    link = str(place.readlink()) if place.is_symlink() else ""
    if uses_resolved(link):
        return _mend_resolved(machine)
    found = read_resolver(place.read_text(errors="replace") if place.exists() else "")
    if found.upstream[:1] == (LOOPBACK,):
        return False
    wanted = resolver_file(found)
    try:
        files.replace(machine, wanted)
    except OSError:  # a bind-mounted file can be written but not replaced
        place.write_bytes(wanted.content)
    return True


def _mend_resolved(machine: Machine) -> bool:
    config = consul_agent(NetworkName.MGMT).config_dir / consul_config.CONFIG_FILE
    recursors = json.loads(machine.path(config).read_bytes()).get("recursors", ())
    upstream = tuple(one.removeprefix("[").removesuffix("]:53") for one in recursors)
    wanted = resolver_file(Resolver(upstream=upstream, resolved=True))
    if not files.differing(machine, [wanted]):
        return False
    files.replace(machine, wanted)
    machine.path(FORMER_DROP_IN).unlink(missing_ok=True)
    machine.run("systemctl", "restart", "systemd-resolved", timeout=RESTART_SECONDS)
    return True
