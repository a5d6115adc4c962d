"""Root cause analysis: works out which findings are consequences of others. Pure.

A host without power is reported by every neighbour on every network, by the quorums and by the
services that ran on it, yet there is only one thing to fix. `Finding.about` names where the real
fault may lie, and this module checks whether a finding there explains it.

Causes, and what each explains:

- No host responds, or the certificates expired: everything.
- A zone or host is down: everything about those hosts.
- A network is down for most hosts: everything about that network, on any host.
- A host is out of disk space or memory: its programs, and whatever depends on them.
- A host's link or Consul agent is down: that network on the host; for mgmt, the whole host.
- A host is unreachable on mgmt: the same report from other nodes, and the host's programs.
- Another program on a host is down: findings about that program only.
- A service has no healthy instance: the services that depend on it.
- Ceph or a storage network is down: the hosts' I/O to Ceph.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from bob.daemon.host_faults import STORAGE
from healthcheck.findings import Finding, Level
from inventory import NetworkName

CLUSTER = "cluster"
# Subjects of findings that explain many others.
HOSTS, HOST, CERTIFICATES, CONSUL, CEPH = "hosts", "host", "certificates", "Consul", "Ceph"
ZONE, NETWORK, SERVICE = "zone ", "network ", "service "
NETWORKS = tuple(network.value for network in NetworkName)
MGMT = NetworkName.MGMT.value
AGENT = "consul-"
NOMAD, INSTANCES = "nomad", "services"
FIRST_HAND = ("/", "disk ", "memory", "clock")
"""Subject prefixes of findings that are never caused by another fault."""

Needs = Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True)
class Line:
    """A finding and its location: a node name, or `CLUSTER`."""

    place: str
    finding: Finding


class Width(enum.IntEnum):
    """The scope of a fault, widest first. A narrower fault never explains a wider one."""

    CLUSTER = 0
    HOST = 1
    NETWORK = 2
    RESOURCE = 3
    LINK = 4
    AGENT = 5
    UNHEARD = 6
    PROGRAM = 7
    UNREADY = 8
    EFFECT = 9


@dataclass(frozen=True, slots=True)
class _Role:
    """A finding's role as a possible cause.

    `reach` lists what it explains: "n2" is a whole host, "/storage" one network on all hosts, and
    "" everything.
    """

    width: Width
    reach: tuple[str, ...] = ()


def causes(lines: Sequence[Line], zones: Mapping[str, str], needs: Needs) -> dict[int, int]:
    """Map each consequence to its root cause, both as indexes into `lines`.

    `zones` maps every node to its zone. `needs` holds each service's transitive dependencies.
    """
    bad = {number: line for number, line in enumerate(lines) if line.finding.bad}
    roles = {number: _role(line, zones) for number, line in bad.items()}
    found: dict[int, int] = {}
    order = sorted(bad, key=lambda number: roles[number].width)  # stable: the first wins a tie
    for place, number in enumerate(order):
        line, width = bad[number], roles[number].width
        said_again = width in (Width.UNHEARD, Width.UNREADY)
        wider = [n for n in order[:place] if said_again or roles[n].width < width]
        by = _explained(line, [(n, roles[n].reach) for n in wider])
        if by is None:
            io = line.finding.subject == STORAGE
            by = _storage_outage(line, bad) if io else _needed(line, bad, needs)
        if by is not None:
            found[number] = by
    return {number: _first(found, number) for number in found}


def _role(line: Line, zones: Mapping[str, str]) -> _Role:
    place, subject, about = line.place, line.finding.subject, line.finding.about
    critical = line.finding.level is Level.CRITICAL
    if place == CLUSTER:
        if subject in (HOSTS, CERTIFICATES):
            return _Role(Width.CLUSTER, ("",))
        if subject.startswith(ZONE):
            zone = subject.removeprefix(ZONE)
            return _Role(Width.CLUSTER, tuple(host for host, its in zones.items() if its == zone))
        if subject.startswith(NETWORK):
            return _Role(Width.NETWORK, _network_of("", subject.removeprefix(NETWORK)))
        return _Role(Width.RESOURCE, (CONSUL,)) if subject == CONSUL else _hearsay(about)
    if subject in (HOST, CERTIFICATES):
        return _Role(Width.HOST, (place,))
    if subject.startswith(FIRST_HAND):
        return _Role(Width.RESOURCE, (place,) if critical and subject != "clock" else ())
    if about:
        return _hearsay(about)
    if subject.startswith(AGENT):
        of = _network_of(place, subject.removeprefix(AGENT))
        return _Role(Width.AGENT, (f"{place}/{subject}", *of))
    if subject in NETWORKS:
        return _Role(Width.LINK, _network_of(place, subject) if critical else ())
    return _Role(Width.PROGRAM, _program(place, subject))


def _hearsay(about: tuple[str, ...]) -> _Role:
    """Classify a finding about another host. Failing a better cause, the first report wins."""
    host, _, part = about[0].partition("/") if len(about) == 1 else ("", "", "")
    if host and part == MGMT:
        return _Role(Width.UNHEARD, (host,))
    if host and part == NOMAD:
        return _Role(Width.UNREADY, _program(host, part))
    return _Role(Width.EFFECT)


def _program(host: str, name: str) -> tuple[str, ...]:
    more = (f"{host}/{INSTANCES}",) if name == NOMAD else ()
    return (f"{host}/{name}", *more)


def _network_of(host: str, network: str) -> tuple[str, ...]:
    """Return what losing a network explains.

    For mgmt that is the whole host, since Nomad, the services and the host's own reports need it.
    """
    return (host,) if network == MGMT else (f"{host}/{network}",)


def _explained(line: Line, wider: Iterable[tuple[int, tuple[str, ...]]]) -> int | None:
    """Return the index of a wider finding that explains the line, if all its parts are covered."""
    subject = line.finding.subject
    own = () if line.place == CLUSTER else (f"{line.place}/{subject}",)
    if subject.startswith(FIRST_HAND):
        return None
    wider, found = tuple(wider), []
    for part in line.finding.about or own:
        by = next((n for n, reach in wider if any(_covers(each, part) for each in reach)), None)
        if by is None:
            return None
        found.append(by)
    return found[0] if found else None


def _covers(reach: str, part: str) -> bool:
    host, _, what = reach.partition("/")
    its_host, _, its_what = part.partition("/")
    return host in ("", its_host) and what in ("", its_what)


def _storage_outage(line: Line, bad: Mapping[int, Line]) -> int | None:
    """Return the index of the critical finding that explains why a host's I/O to Ceph hangs."""
    network = NetworkName.STORAGE.value
    outages = ((CLUSTER, CEPH), (CLUSTER, NETWORK + network), (line.place, network))
    found = (
        number
        for number, other in bad.items()
        if other.finding.level is Level.CRITICAL and (other.place, other.finding.subject) in outages
    )
    return next(found, None)


def _needed(line: Line, bad: Mapping[int, Line], needs: Needs) -> int | None:
    """Return the index of the deepest failed dependency of the line's service, if any."""
    needed = needs.get(_service(line), ())
    dead = {
        number: service
        for number, other in bad.items()
        if other.finding.level is Level.CRITICAL and (service := _service(other)) in needed
    }
    begins = (n for n, name in dead.items() if not set(needs.get(name, ())) & set(dead.values()))
    return next(begins, None)


def _service(line: Line) -> str:
    """Return the service that a cluster finding is about, or "" for a node's finding."""
    return line.finding.subject.removeprefix(SERVICE) if line.place == CLUSTER else ""


def _first(found: Mapping[int, int], number: int) -> int:
    """Follow a chain of causes to its root.

    There are no cycles, because each cause is wider than its effect or a dependency of it.
    """
    while number in found:
        number = found[number]
    return number
