"""Which findings follow from which others: people mend a cause, and the rest is well. Pure.

A host without power is told of by every neighbour on every network, by the quorums and by the
services that ran there. `Finding.about` says where the fault may lie instead, and here it is seen
whether what was found there explains it.

    what was found                               explains
    no host answers, the certificates ended      everything
    nothing of a zone, or of a host, is heard    everything about these hosts
    a network is lost for most hosts             everything about that network, on any host
    a host's disk is full, its memory used up    its programs, and everything that misses them
    a host's link, or its Consul agent           that network of the host; mgmt: as a lost host
    a host that others do not hear on mgmt       the same as said by more of them, and its programs
    another program of a host                    what misses just that
    a service of which nothing is well           services that need it
    Ceph or a storage network is down            the I/O of hosts to Ceph
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from bob.daemon.host_faults import STORAGE
from healthcheck.findings import Finding, Level
from inventory import NetworkName

CLUSTER = "cluster"
# Subjects of findings that stand for much else.
HOSTS, HOST, CERTIFICATES, CONSUL, CEPH = "hosts", "host", "certificates", "Consul", "Ceph"
ZONE, NETWORK, SERVICE = "zone ", "network ", "service "
NETWORKS = tuple(network.value for network in NetworkName)
MGMT = NetworkName.MGMT.value
AGENT = "consul-"
NOMAD, INSTANCES = "nomad", "services"
FIRST_HAND = ("/", "disk ", "memory", "clock")
"""How subjects begin that no other fault brings about."""

Needs = Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True)
class Line:
    """A finding and who it is about: a node's name, or `CLUSTER`."""

    place: str
    finding: Finding


class Width(enum.IntEnum):
    """How much a fault brings about: what is narrow follows from what is wide, never otherwise."""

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
    """`reach` are the parts of hosts of which a finding explains whatever is said: "n2" is all of
    a host, "/storage" a network of all hosts, "" everything."""

    width: Width
    reach: tuple[str, ...] = ()


def causes(lines: Sequence[Line], zones: Mapping[str, str], needs: Needs) -> dict[int, int]:
    """For each line that follows from another one: both by their place in `lines`.

    `zones` are those of all nodes. `needs` has what each service depends on, directly or not. A
    cause follows from nothing itself.
    """
    bad = {number: line for number, line in enumerate(lines) if line.finding.bad}
    roles = {number: _role(line, zones) for number, line in bad.items()}
    found: dict[int, int] = {}
    order = sorted(bad, key=lambda number: roles[number].width)  # among equals the first one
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
    """What is said of another host: where nothing better is known, the first to say it counts."""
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
    """Without mgmt nothing of a host is seen: Nomad, its services and its own findings need it."""
    return (host,) if network == MGMT else (f"{host}/{network}",)


def _explained(line: Line, wider: Iterable[tuple[int, tuple[str, ...]]]) -> int | None:
    """The widest finding that explains a part of the line, when every part is explained."""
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
    """The critical finding that explains why a host's I/O to Ceph hangs."""
    network = NetworkName.STORAGE.value
    outages = ((CLUSTER, CEPH), (CLUSTER, NETWORK + network), (line.place, network))
    found = (
        number
        for number, other in bad.items()
        if other.finding.level is Level.CRITICAL and (other.place, other.finding.subject) in outages
    )
    return next(found, None)


def _needed(line: Line, bad: Mapping[int, Line], needs: Needs) -> int | None:
    """The service that this one needs, and with which the trouble begins."""
    needed = needs.get(_service(line), ())
    dead = {
        number: service
        for number, other in bad.items()
        if other.finding.level is Level.CRITICAL and (service := _service(other)) in needed
    }
    begins = (n for n, name in dead.items() if not set(needs.get(name, ())) & set(dead.values()))
    return next(begins, None)


def _service(line: Line) -> str:
    """The service that a finding of the cluster is about."""
    return line.finding.subject.removeprefix(SERVICE) if line.place == CLUSTER else ""


def _first(found: Mapping[int, int], number: int) -> int:
    """The cause of the cause, to its beginning: each is wider or more needed, so there is one."""
    while number in found:
        number = found[number]
    return number
