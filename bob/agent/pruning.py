"""Prunes removed nodes from the member lists of this server's Consul and Nomad agents.

The leader's prune travels by gossip and is sent only a few times. A server misses it in about one
removal of ten, and Serf's state sync does not repeat it. So each server checks its own lists.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from functools import partial

from bob import logs
from bob.clients.consul import Consul, MemberStatus
from bob.clients.nomad import Nomad
from bob.daemon.parts import Beat
from bob.errors import BobError
from bob.keys import NODES
from bob.provision.certificates import NOMAD_REGION
from inventory import NetworkName

INTERVAL = 60.0
PATIENCE = 2 * INTERVAL
GONE = frozenset({MemberStatus.LEFT, MemberStatus.FAILED})
GONE_IN_NOMAD = frozenset({"left", "failed"})


class Pruner:
    """Prunes removed nodes from the local member lists.

    `networks` and `nomad` provide clients of this host's agents, with the robot's permissions.
    """

    def __init__(self, networks: Mapping[NetworkName, Consul], nomad: Callable[[], Nomad]) -> None:
        self._networks = networks
        self._nomad = nomad

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Check every pool once a minute, until `stop`."""
        pools: dict[str, Callable[[], None]] = {
            network: partial(self._prune_consul, network) for network in self._networks
        }
        pools["nomad"] = self._prune_nomad
        beat(PATIENCE)
        while not stop.wait(INTERVAL):
            for pool, prune in pools.items():
                beat(PATIENCE)
                try:
                    prune()
                except BobError as error:
                    logs.get().info("members not checked", pool=pool, error=str(error))

    def _prune_consul(self, network: NetworkName) -> None:
        agent = self._networks[network].agent
        for name in self._removed([each.name for each in agent.members() if each.status in GONE]):
            logs.get().info("pruned", member=name, pool=network)
            agent.force_leave(name)

    def _prune_nomad(self) -> None:
        nomad = self._nomad()
        gone = [each.name for each in nomad.state.servers() if each.status in GONE_IN_NOMAD]
        for name in self._removed(gone):
            logs.get().info("pruned", member=name, pool="nomad")
            nomad.operator.force_leave(f"{name}.{NOMAD_REGION}", prune=True, locally=True)

    def _removed(self, gone: list[str]) -> list[str]:
        keys = self._networks[NetworkName.MGMT].kv.keys(NODES) if gone else ()
        return strangers(gone, (key.removeprefix(NODES) for key in keys))


def strangers(gone: Iterable[str], nodes: Iterable[str]) -> list[str]:
    """Return those of `gone` that are not nodes; none while the cluster has no records yet.

    A node that is being added or removed still has its record.
    """
    known = frozenset(nodes)
    return [name for name in gone if known and name not in known]
