"""Keep out hosts that were removed while down and have been powered on again.

The host firewall blocks such a host, unless it is in a trusted network or the firewall is off. In
those cases its gossip keys and certificates let its Consul agents rejoin the pools, and a former
server tries to join every quorum. Its agent tokens are revoked, so its agents register nothing, it
gets no tasks, and its bob-agent reads nothing. This duty removes it from every Raft cluster, makes
it ineligible and warns the operator. Once it is off again, it is purged again.

The Consul tokens of the instances that ran there stay valid: they never expire, only the Nomad
client that requested one revokes it, and they do not identify their node. The management token in a
former server's configuration also stays valid.

Autopilot makes a server a voter after ten seconds, by which time this duty has removed it. Right
after a leader election it does not wait, however (`ServerStabilizationTime` in types.go of
raft-autopilot), and the host then votes until the duty's next pass.

Only wiping the host or rotating the keys fixes this permanently, and only the operator knows who
owns the host now.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from bob.members.removal.traces import forget, leave_rafts
from bob.operations.duty import Action, Do, Memory, Say
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView

INTERVAL = 2.0
LOOKS = 2  # consecutive passes; a node being added or removed may briefly appear unknown
SEEN = "seen"


class RemovedHosts:
    """The duty for removed hosts. `memory` counts consecutive sightings of each unknown name."""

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
    """Yield the names in gossip, Raft or Nomad that are not nodes of this cluster."""
    known = {*view.specs, *(node.name for node in view.cluster.nodes)}
    known |= {scope.removeprefix("node/") for scope in view.held if scope.startswith("node/")}
    known |= set(_nameless(view))
    seen = [*view.nodes, *(name for members in view.members.values() for name in members)]
    rafts = (quorum.raft for quorum in view.quorums.values() if quorum.raft)
    seen += [peer.name for raft in rafts for peer in raft.peers]
    seen += view.nomad_gossip  # Consul may drop a host before Nomad notices that it is off
    return (name for name in seen if name not in known)


def _nameless(view: ClusterView) -> Iterator[str]:
    """Yield the addresses of servers and locked nodes, which Raft may report instead of names.

    This happens for a server that was off when the others started. A lost server must keep its vote
    until it is replaced; otherwise the next failure would break the quorum even after this server
    is back.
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
