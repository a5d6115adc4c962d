"""Rules about this node's NICs and its neighbours on each network. Pure.

Only the broadest cause is reported: a dead link needs no finding for each unreachable neighbour.
"""

from __future__ import annotations

from collections.abc import Iterator

from bob.clients.consul import Member, MemberStatus
from healthcheck.findings import Finding, Level, ok
from healthcheck.node.facts import Nic, NodeFacts

FLAPS = 6  # carrier changes in ten minutes; replugging a cable or rebooting a switch causes 2
FEW = 5  # neighbours listed by name; the rest are counted
SLOW_SECONDS = 0.1  # round-trip time; a thousandth of this is normal within a site
GONE = (MemberStatus.FAILED, MemberStatus.NONE)


def judge(facts: NodeFacts) -> Iterator[Finding]:
    """Yield findings for each of this node's networks that has been probed."""
    for network in facts.addresses:
        if facts.nics is not None and network in facts.nics:
            broken = list(_link(facts, network, facts.nics[network]))
            yield from broken
            if any(finding.level is Level.CRITICAL for finding in broken):
                continue
        if facts.pools is not None and network in facts.pools:
            yield from _agent(facts, network)
            yield from _neighbours(facts, network)
    yield from _one_switch(facts)


def _one_switch(facts: NodeFacts) -> Iterator[Finding]:
    behind = facts.switches or {}
    switches = frozenset[str]().union(*behind.values())
    if len(facts.addresses) > 1 and len(switches) == 1 and all(map(behind.get, facts.addresses)):
        yield Finding(
            Level.NOTE,
            "networks",
            f"all of them use one switch: {', '.join(switches)}",
            "Give one network its own switch. When this one restarts, hosts cannot tell that from "
            "their own failure, and compute HA kills their VMs.",
        )


def _link(facts: NodeFacts, network: str, nic: Nic | None) -> Iterator[Finding]:
    address = facts.addresses[network]
    if nic is None:
        yield Finding(
            Level.CRITICAL,
            network,
            f"no NIC has the address {address}",
            f"Restore it on the {network} NIC (ip address show). Was the NIC replaced?",
        )
    elif not nic.on:
        yield Finding(
            Level.CRITICAL,
            network,
            f"{nic.name} is administratively down",
            f"ip link set {nic.name} up",
        )
    elif not nic.carrier:
        yield Finding(
            Level.CRITICAL,
            network,
            f"{nic.name} has no link",
            f"Check the cable of {nic.name} and its switch port.",
        )
    else:
        if dead := [leg.name for leg in nic.legs if not leg.carrier]:
            yield Finding(
                Level.WARNING,
                network,
                f"{nic.name} runs on {len(nic.legs) - len(dead)} of {len(nic.legs)} NICs: "
                f"{', '.join(dead)} has no link",
                f"Check the cable of {dead[0]} and its switch port.",
            )
        if facts.recent.get(("link", network), 0) >= FLAPS:
            yield Finding(
                Level.WARNING,
                network,
                f"the link of {nic.name} is flapping",
                f"Replace the cable of {nic.name}, then try another switch port.",
            )


def _agent(facts: NodeFacts, network: str) -> Iterator[Finding]:
    if facts.pools and facts.pools[network].error:
        unit = f"consul-{network}"
        yield Finding(
            Level.CRITICAL,
            network,
            "this node's Consul agent is not responding",
            f"systemctl status {unit}; journalctl -u {unit}",
            (f"{facts.node}/{unit}",),
        )


def _neighbours(facts: NodeFacts, network: str) -> Iterator[Finding]:
    others = neighbours(facts, network)
    if not others or facts.echoes is None:
        yield ok(network, f"{_nic_name(facts, network)} is up")
        return
    echoes = {name: echo for (where, name), echo in facts.echoes.items() if where == network}
    heard = [other for other in others if other.name in echoes and echoes[other.name].fresh]
    failed = [other for other in others if other.status in GONE]
    if not heard and len(failed) == len(others):
        yield Finding(
            Level.CRITICAL,
            network,
            f"none of {_count(len(others))} can be reached",
            f"{_nic_name(facts, network)} has a link: check its switch port (VLAN, filters), then "
            "whether the other hosts are up.",
        )
        return
    agents = [o.name for o in failed if o in heard]
    silent = [o.name for o in failed if o not in heard]
    # Tolerate a late reply while gossip sees the neighbour, as a busy host is slow to respond.
    deaf = [o.name for o in others if o not in failed and o.name not in echoes and _heard(facts, o)]
    if silent:
        yield Finding(
            Level.WARNING,
            network,
            f"{_names(silent)}: unreachable",
            f"Is the host up (BMC)? If so, check its {network} NIC and switch port.",
            _parts(silent, network),
        )
    if agents:
        yield Finding(
            Level.WARNING,
            network,
            f"{_names(agents)}: the host responds, but its Consul agent is down",
            f"On that host: systemctl status consul-{network}",
            _parts(agents, network),
        )
    if deaf:
        yield Finding(
            Level.WARNING,
            network,
            f"{_names(deaf)}: alive in gossip, but our probes get no reply",
            f"Packets are lost on the path: check filters, the switch and the MTU of {network}.",
            _parts(deaf, network),
        )
    if not (silent or agents or deaf):
        name = _nic_name(facts, network)
        late = [other for other in heard if echoes[other.name].took >= SLOW_SECONDS]
        if 2 * len(late) > len(heard):
            yield Finding(
                Level.NOTE,
                network,
                "is slow: most round trips take 100 ms or more",
                f"Every disk write of a VM waits as long. Check the load and the errors of {name} "
                "(ip -s link) and of its switch.",
            )
            return
        yield ok(network, f"{name} is up, {_count(len(others))} reachable")


def neighbours(facts: NodeFacts, network: str) -> tuple[Member, ...]:
    """Return the network's other members, except those that left gracefully."""
    pool = (facts.pools or {}).get(network)
    return tuple(
        member
        for member in (pool.members if pool else ())
        if member.name != facts.node
        and member.status not in (MemberStatus.LEFT, MemberStatus.LEAVING)
    )


def _heard(facts: NodeFacts, other: Member) -> bool:
    """Return whether the neighbour replies on any network, so its responder is not at fault."""
    return any(name == other.name for _, name in facts.echoes or ())


def _nic_name(facts: NodeFacts, network: str) -> str:
    nic = (facts.nics or {}).get(network)
    return nic.name if nic else f"the {network} NIC"


def _names(names: list[str]) -> str:
    if len(names) <= FEW:
        return ", ".join(names)
    return f"{', '.join(names[:FEW])} and {len(names) - FEW} more"


def _parts(names: list[str], network: str) -> tuple[str, ...]:
    return tuple(f"{name}/{network}" for name in names)


def _count(others: int) -> str:
    return "1 neighbour" if others == 1 else f"{others} neighbours"
