"""Detects outages of whole hosts, zones and networks, which no single node can report. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from bob.state.status.view import AgentState, NodeStatus
from healthcheck.doctor.causes import (
    AGENT,
    CERTIFICATES,
    CLUSTER,
    HOST,
    HOSTS,
    MGMT,
    NETWORK,
    ZONE,
    Line,
)
from healthcheck.doctor.facts import Observation, Told
from healthcheck.findings import Finding, Level
from inventory import NetworkName

SEVERAL = 2
ON = "Is it powered on (BMC)? Is its mgmt NIC connected?"
WAIT = "It returns automatically: bob op watch"
GONE = "Power it on (BMC), or connect it. If it is gone for good: bob remove-node"


def lost(seen: Observation) -> Iterator[Line]:
    """Yield findings for lost zones, hosts and networks, broadest first."""
    if seen.told is None:
        if seen.answering is not None:
            silent = [node for node in seen.nodes if node not in seen.answering]
            yield from _together(silent, {n.name: n.zone for n in seen.status.nodes}, seen.nodes)
            for node in silent:
                yield Line(node, Finding(Level.CRITICAL, HOST, "the host does not respond", ON))
        return
    nodes = seen.status.nodes
    silent = [node.name for node in nodes if set(node.networks.values()) == {AgentState.FAILED}]
    yield from _together(silent, {n.name: n.zone for n in nodes}, [n.name for n in nodes])
    for node in silent:
        if ("rehearse", node) in seen.status.robot.at_work:
            yield Line(
                node, Finding(Level.WARNING, HOST, "is down on purpose (bob rehearse)", WAIT)
            )
        else:
            yield Line(node, _host(node, seen.told, seen.answering or ()))
    yield from _networks([n for n in nodes if n.name not in silent], seen.told, seen.answering)


def _together(
    silent: Collection[str], zones: Mapping[str, str], nodes: Collection[str]
) -> Iterator[Line]:
    """Report an outage of all hosts or of a whole zone, which probably has a common cause."""
    if len(silent) == len(nodes) >= SEVERAL:
        yield Line(
            CLUSTER,
            Finding(
                Level.CRITICAL,
                HOSTS,
                "none responds",
                "Do they have power? Is the mgmt switch on, and can this workstation reach it? A "
                "firewall on the path must allow UDP port 8592.",
            ),
        )
        return
    for zone in sorted({zones.get(host, "") for host in silent} - {""}):
        hosts = [host for host in nodes if zones.get(host) == zone]
        if len(hosts) >= SEVERAL and set(hosts) <= set(silent):
            yield Line(
                CLUSTER,
                Finding(
                    Level.CRITICAL,
                    f"{ZONE}{zone}",
                    "all of its hosts are down",
                    f"{', '.join(hosts)}: look for what they share, like power and switches.",
                ),
            )


def _host(node: str, told: Told, answering: Collection[str]) -> Finding:
    if node in told.outdated:
        return Finding(
            Level.WARNING,
            CERTIFICATES,
            "expired while it was down",
            "Bring it back, then: bob init -f cluster.yaml",
        )
    if node in answering:
        return Finding(
            Level.WARNING,
            f"{AGENT}{MGMT}",
            "no Consul agent responds, although the host does",
            f"On it: systemctl status {AGENT}{MGMT}; journalctl -u {AGENT}{MGMT}",
        )
    return Finding(Level.WARNING, HOST, "is down on every network", GONE)


def _networks(
    nodes: Collection[NodeStatus], told: Told, answering: Collection[str] | None
) -> Iterator[Line]:
    """Report networks that most hosts have lost, and hosts that lost one without reporting it."""
    for network in NetworkName:
        away = [n.name for n in nodes if n.networks.get(network) is AgentState.FAILED]
        # A majority suffices, because a server still sees itself when its switch is down.
        if len(away) >= SEVERAL and 2 * len(away) > len(nodes):
            yield Line(
                CLUSTER,
                Finding(
                    Level.CRITICAL,
                    f"{NETWORK}{network.value}",
                    "most hosts cannot reach each other",
                    f"Check the {network.value} switch.",
                ),
            )
            continue
        for node in away:
            if not _tells(told, node, network.value):
                yield Line(node, _cut_off(network.value, node in (answering or ())))


def _tells(told: Told, node: str, network: str) -> bool:
    """Return whether the node itself reports a fault on this network.

    Never true for mgmt, without which the node cannot update its report.
    """
    record = told.nodes.get(node)
    subjects = (network, f"{AGENT}{network}")
    return (
        network != MGMT
        and record is not None
        and any(finding.bad and finding.subject in subjects for finding in record.findings)
    )


def _cut_off(network: str, answers: bool) -> Finding:
    if answers and network == MGMT:
        unit = f"{AGENT}{network}"
        return Finding(
            Level.CRITICAL,
            unit,
            "does not respond, although the host does",
            f"On it: systemctl status {unit}; journalctl -u {unit}",
        )
    return Finding(
        Level.CRITICAL,
        network,
        "the host is unreachable on this network only",
        f"Check its {network} NIC, the cable and the switch port.",
    )
