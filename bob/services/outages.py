"""Measures service downtime from the workstation, as users would experience it.

A service behind the load balancer is probed through it, any other on its own port. A response from
any one of its addresses is enough. If the firewall blocks the workstation from that port, Consul's
health checks are used instead.
"""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus

import requests

from bob.clients.consul import Consul, ServiceInstance
from bob.errors import BobError
from bob.services.catalogue import Catalogue
from bob.services.tls.endpoint import HAPROXY, shared_address
from bob.waiting import Deadline

ANSWER_SECONDS = 1.5
SLOW_SECONDS = 10.0  # for an HTTP response after a failed probe: the service may only be busy
WINDOW_SECONDS = 15.0
FIRST_SECONDS = 10.0
INTERVAL = 0.2
BUSY_INTERVAL, BUSY_SECONDS = 1.0, 0.1  # probes must not add to the load of a service this slow
RENEW_SECONDS = 2.0  # interval for refreshing the instances' addresses
NO_SERVICE = "There is no such service"  # the load balancer's response to an unknown path


@dataclass(frozen=True, slots=True)
class ServiceEndpoint:
    """Where to probe a service. `addresses` are (host, port); `path` is None unless it is HTTP.

    `nodes` run its healthy instances. `direct`: the addresses are its own, not a load balancer's.
    `closed`: they are not reachable from the workstation.
    """

    service: str
    addresses: tuple[tuple[str, int], ...]
    path: str | None = None
    nodes: frozenset[str] = frozenset()
    direct: bool = False
    closed: bool = False

    def knows(self, host: str) -> bool:
        """Return whether `host` is among the addresses; some users may know no other."""
        return any(one == host for one, _ in self.addresses)

    @property
    def text(self) -> str:
        """The endpoint, formatted for display."""
        if self.closed:
            return "its health checks in Consul"
        head, tail = ("", "") if self.path is None else ("http://", self.path)
        return " or ".join(f"{head}{host}:{port}{tail}" for host, port in self.addresses)


@dataclass(frozen=True, slots=True)
class Sample:
    """One probe, with its start and end time (monotonic seconds)."""

    asked: float
    over: float
    answered: bool


@dataclass(frozen=True, slots=True)
class Outage:
    """How a service fared during a host outage.

    `silent`: the longest time without a response, in seconds. `before`: it responded at the start.
    `alone`: it responded while the host was down. `moved`: it responds again, from other hosts.
    """

    silent: float
    before: bool
    alone: bool
    moved: bool = False

    @property
    def survived(self) -> bool:
        """Whether the service works without the host, even if failover outlasted the outage."""
        return self.before and (self.alone or self.moved)


def judge(
    samples: Sequence[Sample], back: float, *, moved: bool = False, seconds: float = 0.0
) -> Outage:
    """Summarize a service's probes. Pure.

    `back` is when the host began to recover from an outage of `seconds`. Any response near the end
    of the outage counts, because a busy service misses individual probes. `moved` means that the
    service has left that host.
    """
    longest, began = 0.0, None
    for sample in samples:
        if not sample.answered and began is None:
            began = sample.asked
        elif sample.answered and began is not None:
            longest, began = max(longest, sample.over - began), None
    if began is not None:
        longest = max(longest, samples[-1].over - began)
    out = [sample for sample in samples if sample.over <= back]
    since = back - min(seconds / 2, WINDOW_SECONDS)
    last = [sample for sample in out if sample.asked >= since] or out[-1:]
    return Outage(
        silent=longest,
        before=bool(samples) and samples[0].answered,
        alone=any(sample.answered for sample in last),
        moved=moved and bool(samples) and samples[-1].answered,
    )


def doors(
    consul: Consul, catalogue: Catalogue, deployed: Iterable[str]
) -> tuple[ServiceEndpoint, ...]:
    """Return the current endpoint of each of these services that has a port."""
    entry = _entry(consul)
    found = []
    for name in sorted(deployed):
        service = catalogue.service(name) if name in catalogue.names() else None
        instances = consul.catalog.service(name, stale=True)
        nodes = frozenset(each.node for each in instances if each.passing)
        if service and service.routed_by == HAPROXY and entry:
            found.append(ServiceEndpoint(name, entry, f"/{name}/", nodes))
        elif service and service.expose and entry:
            exposed = tuple((host, service.expose.port) for host, _ in entry)
            found.append(ServiceEndpoint(name, exposed, nodes=nodes))
        elif places := _places(instances):
            found.append(ServiceEndpoint(name, places, nodes=nodes, direct=True))
    return tuple(found)


def _entry(consul: Consul) -> tuple[tuple[str, int], ...]:
    """Return the load balancer's addresses: the VIP if there is one, else each HAProxy's."""
    routers = _places(consul.catalog.service(HAPROXY, stale=True))
    if routers and (shared := shared_address(consul)):
        return ((shared, routers[0][1]),)
    return routers


def _places(instances: Iterable[ServiceInstance]) -> tuple[tuple[str, int], ...]:
    return tuple(sorted({(each.address, each.port) for each in instances if each.port}))


class Meter:
    """Probes all services continuously, one thread each, until `stop`."""

    def __init__(self, look: Callable[[], Sequence[ServiceEndpoint]]) -> None:
        """`look` returns the current endpoints; after its first call it may raise `BobError`."""
        self._look = look
        self.doors: Mapping[str, ServiceEndpoint] = {
            door.service: replace(door, closed=_is_closed(door)) for door in look()
        }
        """The initial endpoints, by service."""
        self._doors = dict(self.doors)
        self._nodes = {name: door.nodes for name, door in self.doors.items()}
        self.samples: dict[str, list[Sample]] = {name: [] for name in self._doors}
        self._over = threading.Event()
        works: list[Callable[[], None]] = [partial(self._measure, name) for name in self._doors]
        works.append(self._renew)
        self._threads = [threading.Thread(target=work, daemon=True) for work in works]

    def start(self) -> None:
        """Start probing, and wait for each service's first sample."""
        for thread in self._threads:
            thread.start()
        limit = Deadline(FIRST_SECONDS)
        while not all(self.samples.values()) and not limit.passed():
            self._over.wait(INTERVAL)

    def stop(self, patience: float = 0.0) -> Mapping[str, Sequence[Sample]]:
        """Stop probing, and return each service's samples.

        First waits up to `patience` seconds for the services that responded initially to recover.
        """
        limit = Deadline(patience)
        while not limit.passed() and any(
            each and each[0].answered and not each[-1].answered for each in self.samples.values()
        ):
            self._over.wait(INTERVAL)
        self._over.set()
        self._refresh()
        return self.samples

    def moved_from(self, host: str) -> set[str]:
        """Return the services that were healthy on a host at first, and now are only on others."""
        return {
            name
            for name, door in self.doors.items()
            if host in door.nodes and (now := self._nodes.get(name)) and host not in now
        }

    def _measure(self, service: str) -> None:
        answered = True
        while not self._over.is_set():
            asked = time.monotonic()
            if self.doors[service].closed:
                answered = bool(self._nodes.get(service))
            else:
                answered = answers(self._doors[service], patient=not answered)
            over = time.monotonic()
            self.samples[service].append(Sample(asked, over, answered))
            busy = answered and self._doors[service].path and over - asked > BUSY_SECONDS
            self._over.wait(BUSY_INTERVAL if busy else INTERVAL)

    def _renew(self) -> None:
        """Keep the endpoints current, since rescheduled instances change address."""
        while not self._over.wait(RENEW_SECONDS):
            self._refresh()

    def _refresh(self) -> None:
        try:
            found = self._look()
        except BobError:  # expected while a server is down for the test
            return
        self._nodes = {door.service: door.nodes for door in found}
        for door in found:
            if door.service in self._doors and door.addresses:
                self._doors[door.service] = door


def _is_closed(door: ServiceEndpoint) -> bool:
    """Return whether a service is healthy but its own port is unreachable from here."""
    return door.direct and bool(door.nodes) and not answers(door)


def answers(door: ServiceEndpoint, *, patient: bool = False) -> bool:
    """Return whether any address responds in `ANSWER_SECONDS` (`SLOW_SECONDS` if `patient`)."""
    seconds = SLOW_SECONDS if patient else ANSWER_SECONDS
    ask = _connect if door.path is None else partial(_get, path=door.path, seconds=seconds)
    if len(door.addresses) == 1:
        return ask(*door.addresses[0])
    pool = ThreadPoolExecutor(max(len(door.addresses), 1))
    try:
        asked = [pool.submit(ask, host, port) for host, port in door.addresses]
        return any(one.result() for one in as_completed(asked))
    finally:
        pool.shutdown(wait=False)


def _get(host: str, port: int, path: str, seconds: float) -> bool:
    """Probe over HTTP. The service's own 4xx counts as up, since it may have no root page."""
    try:
        with requests.Session() as session:
            session.trust_env = False  # the workstation's proxy cannot reach the cluster
            url = f"http://{host}:{port}{path}"
            found = session.get(url, timeout=(ANSWER_SECONDS, seconds), allow_redirects=False)
    except requests.RequestException:
        return False
    nowhere = found.status_code == HTTPStatus.NOT_FOUND and found.text.startswith(NO_SERVICE)
    return found.status_code < HTTPStatus.INTERNAL_SERVER_ERROR and not nowhere


def _connect(host: str, port: int) -> bool:
    """Probe over TCP. A load balancer with no backend accepts the connection, then closes it."""
    try:
        with socket.create_connection((host, port), ANSWER_SECONDS) as connection:
            connection.settimeout(INTERVAL)
            try:
                return connection.recv(1) != b""
            except TimeoutError:
                return True  # the server expects the client to send first
    except OSError:
        return False
