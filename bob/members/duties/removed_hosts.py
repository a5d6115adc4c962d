"""Hosts that were taken out while they were dead, and are powered on again.

The host firewall refuses such a host, unless it is in a trusted network or the firewall is off.
Then its gossip keys and certificates let its Consul agents rejoin the pools, and a former server
offers itself to every quorum. The tokens of its agents are gone: they register nothing, it gets no
task, and its bob-agent reads nothing. This duty removes it from every Raft, makes it ineligible and
warns the operator. When it is off again, it is forgotten again.

What Consul gave to the instances that ran there stays valid: such tokens have no end, only the
Nomad client that asked for one gives it back, and none tells whose it is. So does the management
token in the configuration of a former server.

Autopilot gives a server its vote after ten seconds, which is too late for this one; but a raft that
has just elected its leader does not wait (`ServerStabilizationTime` in types.go of
raft-autopilot). A vote given then lasts until the next look.

Only a wipe or new keys end this, and whose host it is is for people to know.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from bob.members.removal.traces import forget, leave_rafts
from bob.operations.duty import Action, Do, Memory, Say
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView

INTERVAL = 2.0
LOOKS = 2  # a node that is just being taken out or in may look like one for a moment
SEEN = "seen"


class RemovedHosts:
    """See the module. `memory` counts the looks in a row at which a name was strange."""

    name = "strangers"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        before: dict[str, int] = memory.get(SEEN, {})
        seen = {name: before.get(name, 0) + 1 for name in sorted(set(_strange(view)))}
        memory[SEEN] = seen
        found: list[Action] = []
        for name, looks in seen.items():
            if looks < LOOKS:
                continue
            on = any(view.alive(name, network) for network in view.members)
            if on or view.nomad_gossip.get(name):
                found.append(Do(f"keep {name} out", partial(_keep_out, name)))
            else:
                found.append(Do(f"forget {name}", partial(_forget, name)))
            if on:
                found.append(
                    Say(
                        f"{name} was removed, but its host is on and has the cluster's keys: power "
                        "it off, wipe it, or add it again (bob add-node)"
                    )
                )
        return found


def _strange(view: ClusterView) -> Iterator[str]:
    """Names that are seen somewhere, and are no nodes of this cluster."""
    known = {*view.specs, *(node.name for node in view.cluster.nodes)}
    known |= {scope.removeprefix("node/") for scope in view.held if scope.startswith("node/")}
    known |= set(_nameless(view))
    seen = [*view.nodes, *(name for members in view.members.values() for name in members)]
    rafts = (quorum.raft for quorum in view.quorums.values() if quorum.raft)
    seen += [peer.name for raft in rafts for peer in raft.peers]
    seen += view.nomad_gossip  # Consul may have forgotten it before Nomad notices that it is off
    return (name for name in seen if name not in known)


def _nameless(view: ClusterView) -> Iterator[str]:
    """What a raft calls servers that were off when the others started: their addresses.

    A lost server keeps its vote until it is replaced: else the next loss would end the quorum, also
    when this one is back.
    """
    for node in view.cluster.nodes:
        if node.name in view.servers or f"node/{node.name}" in view.held:
            yield from map(str, node.addresses.values())


def _keep_out(name: str, context: LeaderContext) -> None:
    leave_rafts(context, name)
    for node in context.nomad.state.nodes():
        if node.name == name and node.eligible:
            context.nomad.nodes.set_eligible(node.id, False)


def _forget(name: str, context: LeaderContext) -> None:
    forget(context, name)


DUTY = RemovedHosts()
