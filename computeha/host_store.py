"""A host's lease renewals and order reads, through the Consul KV of each network.

The host renews every second, and immediately after a change. Normally it uses the first network
that responds; after a change or during a fault it uses all of them. Requests go to the local Consul
agents on loopback. The leader's side is `computeha.leader.store`.

A Consul user event wakes the host: it announces an order but never contains it. Gossip drops,
duplicates, delays and replays events, and any agent can fire one. So an event can at most trigger
an extra KV read, and an unsigned event not even that.
"""

from __future__ import annotations

import base64
import hmac
import json
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, Self

from bob import logs
from bob.clients.consul import Consul, UserEvent
from bob.clients.consul.kv import WAIT_SECONDS
from bob.clients.http import Refused, Unreachable
from bob.daemon.codec import Shelf, dump
from bob.daemon.parts import Beat
from bob.errors import BobError, Permanent, Temporary
from bob.keys import HA_EVENT, HA_LEASES, HA_ORDERS, HA_SIGHTINGS
from bob.waiting import SYSTEM_CLOCK, Clock, sleep
from computeha.config import MGMT, HaConfig
from computeha.model import Lease, Order, Own, Phase, Sighting, Times

LOOPBACK = "127.0.0.1"
STALE = "index is stale"  # Consul's error for a failed compare-and-set
CALL_SECONDS = 1.0  # a network without a leader must not keep the next one waiting
SPACING_SECONDS = 0.4  # minimum interval between reads of a network's events
SIGNATURE_BYTES = 12  # keeps an event within 100 bytes, even with the longest host name
RENEW_SECONDS = 1.0
LEAST_SECONDS = 0.05  # minimum interval between renewals
PATIENCE = 30.0
LONG_PATIENCE = 120.0
REST_SECONDS = 3.0  # try an unresponsive network last for this long: each attempt costs a timeout
BEST_FIRST = (Own.WELL, Own.UNSURE, Own.SILENT, Own.CUT)


@dataclass(frozen=True, slots=True)
class Answered:
    """The last acknowledged renewal: when it was *sent*, and the timeouts that it promised."""

    sent: float
    times: Times


class HostStore(Protocol):
    """The KV of each network, as a compute node uses it."""

    def renew(self, network: str, lease: Lease) -> Order | None:
        """Write our lease and read our current order on one network, atomically."""


class Renewer:
    """Renews the lease over the best available networks and collects the orders.

    `now` counts from boot, including suspend. Call `renew` from one thread; the rest is
    thread-safe.
    """

    def __init__(
        self,
        store: HostStore,
        networks: Sequence[str],
        now: Callable[[], float],
        answered: Answered,
    ) -> None:
        self._store = store
        self._networks = tuple(networks)
        self._now = now
        self._faults = {name: logs.Fault(f"lease on {name}") for name in networks}
        self._everywhere = set(networks)  # these may still hold an older lease of ours
        self._failed = dict.fromkeys(networks, float("-inf"))
        self._orders: dict[str, Order] = {}
        self.answered = answered
        self.agent_down = float("-inf")
        """When an agent last failed to accept a renewal although its network worked."""

    @property
    def orders(self) -> tuple[Order, ...]:
        """Our current orders, as last read on each network."""
        return tuple(self._orders.values())

    def renew(self, lease: Lease, *, wide: bool) -> bool:
        """Write the lease and return whether any server acknowledged it. Never raises."""
        heard, well = False, {name for name, own in lease.links.items() if own is Own.WELL}

        def hopeless(network: str) -> bool:
            """Return whether to skip the network, saving time to retry a merely lossy one."""
            return bool(well) and network not in well

        for network in self._ordered(lease):
            needed = wide or network in self._everywhere
            if (heard and not needed) or (self._rests(network) and (heard or hopeless(network))):
                continue
            sent = self._now()
            try:
                order = self._store.renew(network, lease)
            except BobError as error:
                self._faults[network].failed(error)
                self._failed[network] = self._now()
                if network in well and isinstance(error, Unreachable) and not error.sent:
                    self.agent_down = self._now()
                continue
            self._faults[network].passed()
            self._everywhere.discard(network)
            if order is not None:
                self._orders[network] = order
            if not heard:
                self.answered = Answered(sent, lease.times)
            heard = True
        return heard

    def _ordered(self, lease: Lease) -> list[str]:
        """Sort the networks so that the one most likely to respond comes first."""
        own = {name: lease.links.get(name, Own.UNSURE) for name in self._networks}
        return sorted(
            self._networks, key=lambda name: (self._rests(name), BEST_FIRST.index(own[name]))
        )

    def _rests(self, network: str) -> bool:
        return self._now() - self._failed[network] < REST_SECONDS


class Leasing:
    """The lease renewal loop.

    `describe` builds the current lease. `heard` is called with every acknowledged lease, and
    `on_order` when the orders change. Call `run` from one thread; `soon` is thread-safe.
    """

    def __init__(
        self,
        renewer: Renewer,
        describe: Callable[[], Lease],
        heard: Callable[[Lease], None],
        on_order: Callable[[], None],
        now: Callable[[], float],
    ) -> None:
        self._renewer = renewer
        self._describe = describe
        self._heard = heard
        self._on_order = on_order
        self._now = now
        self._wake = threading.Event()
        self._news = self._told = object()

    def soon(self) -> None:
        """Trigger an immediate renewal on all networks, to publish a change or fetch an order."""
        self._news = object()
        self._wake.set()

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Renew until `stop` is set."""
        while not stop.is_set():
            beat(PATIENCE)
            began = self._now()
            self._wake.clear()
            self.step()
            stop.wait(LEAST_SECONDS)
            self._wake.wait(max(0.0, began + RENEW_SECONDS - self._now()))

    def listen(
        self,
        wait: Callable[[], int],
        obeyed: Callable[[], int],
        stop: threading.Event,
        beat: Beat,
    ) -> None:
        """Fetch orders as soon as an event announces a new one, until `stop` is set.

        `wait` returns the order number in an event, or 0 after 30 s without one. `obeyed` returns
        the number of the last order obeyed, to filter out late and duplicate events.
        """
        while not stop.is_set():
            beat(LONG_PATIENCE)
            if wait() > obeyed():
                self.soon()

    def step(self) -> None:
        """Renew once."""
        news, orders = self._news, self._renewer.orders
        lease = self._describe()
        wide = news is not self._told or lease.phase is not Phase.OPEN or not _well(lease.links)
        if self._renewer.renew(lease, wide=wide):
            self._told = news
            self._heard(lease)
        if self._renewer.orders != orders:
            self._on_order()


def _well(links: Mapping[str, Own]) -> bool:
    return all(own is Own.WELL for own in links.values())


def agents(config: HaConfig, timeout: float = CALL_SECONDS) -> dict[str, Consul]:
    """Return a client of this host's Consul agent on each network, mgmt first."""
    return {
        network.name: Consul(
            f"http://{LOOPBACK}:{network.http_port}", config.token, timeout=timeout
        )
        for network in config.networks
    }


class ConsulHostStore:
    """A `HostStore` in Consul, plus `publish` for observers.

    Calls raise `BobError` if that network's servers do not respond in time. Each network may be
    used from its own thread.
    """

    def __init__(self, agents: Mapping[str, Consul], host: str, signer: Signer) -> None:
        self._agents = agents
        self._written: dict[str, int] = {}
        self._orders = {name: Shelf(Order, HA_ORDERS) for name in agents}
        self._bells = {
            name: Doorbell(consul, name, lambda content: signer.read(content, host))
            for name, consul in agents.items()
        }

    @classmethod
    def of(cls, config: HaConfig) -> Self:
        """Create the store from this host's configuration."""
        return cls(agents(config), config.node, Signer(config.event_key, config.cluster))

    def renew(self, network: str, lease: Lease) -> Order | None:
        """Write the lease by compare-and-set and read our order, in one transaction.

        A delayed renewal therefore cannot overwrite a newer one, which may promise less.
        """
        consul, own, key = self._agents[network], HA_LEASES + lease.node, HA_ORDERS + lease.node
        index = self._written.pop(network, None)
        if index is None:
            before = consul.kv.get(own)
            index = before.modify_index if before else 0
        try:
            result = consul.txn().cas(own, dump(lease), index).get(key).commit()
        except Refused as error:
            raise _refused(network, error.message) from None
        if STALE in " ".join(result.errors):
            raise Temporary(f"{network}: an earlier renewal arrived late")
        if written := next((entry for entry in result.entries if entry.key == own), None):
            self._written[network] = written.modify_index
        standing = [entry for entry in result.entries if entry.key == key]
        if not standing:
            raise _refused(network, "; ".join(result.errors))
        orders = [entry for entry in standing if entry.modify_index]
        return self._orders[network].read(orders).get(lease.node)

    def wait(self, network: str) -> int:
        """Wait up to 30 s for an event announcing an order. Return its number, or 0.

        The number lets the caller skip the KV read for an order already obeyed. Never raises, and
        may be called again immediately.
        """
        return self._bells[network].wait()

    def publish(self, sighting: Sighting) -> None:
        """Publish this observer's view for the leader."""
        self._agents[MGMT].kv.put(HA_SIGHTINGS + sighting.observer, dump(sighting))


def _refused(network: str, why: str) -> Permanent:
    return Permanent(
        f"{network}: Consul refused the lease or the order: {why}",
        cure="The token in computeha.json lacks permissions: run bob init again.",
    )


class Signer:
    """Signs and verifies one cluster's order events. Its hosts and servers share `key`."""

    def __init__(self, key: str, cluster: str) -> None:
        self._key = key.encode()
        self._cluster = cluster

    def sign(self, host: str, number: int) -> Mapping[str, str]:
        """Build the signed event that announces order `number` to a host."""
        return {host: f"{number}.{self._signature(host, number)}"}

    def read(self, content: bytes, host: str) -> int:
        """Return an event's order number, or 0 if it is not for `host` or not authentic."""
        try:
            number, signature = json.loads(content)[host].split(".")
            genuine = hmac.compare_digest(signature, self._signature(host, int(number)))
            return int(number) if genuine else 0
        except (KeyError, TypeError, ValueError, AttributeError, IndexError):
            return 0

    def _signature(self, host: str, number: int) -> str:
        text = f"{self._cluster}/{host}/{number}".encode()
        return base64.urlsafe_b64encode(
            hmac.digest(self._key, text, "sha256")[:SIGNATURE_BYTES]
        ).decode()


class Doorbell:
    """A listener for one host's order events on one network. Not thread-safe."""

    def __init__(
        self,
        consul: Consul,
        network: str,
        read: Callable[[bytes], int],
        clock: Clock = SYSTEM_CLOCK,
    ) -> None:
        self._consul = consul
        self._read = read
        self._clock = clock
        self._fault = logs.Fault(f"events on {network}")
        self._known: frozenset[str] = frozenset()
        self._index = 0
        self._looked = float("-inf")

    def wait(self, seconds: float = WAIT_SECONDS) -> int:
        """Wait for events and return the highest new order number, or 0 if there is none.

        An unresponsive agent also yields 0. Returns at most once per `SPACING_SECONDS`.
        """
        sleep(max(0.0, self._looked + SPACING_SECONDS - self._clock.now()), self._clock)
        try:
            found = self._consul.event.read(HA_EVENT, index=self._index, wait=seconds)
        except BobError as error:
            self._fault.failed(error)
            return 0
        finally:
            self._looked = self._clock.now()
        self._fault.passed()
        self._index = found.index
        return max((self._read(event.payload) for event in self._new(found.value)), default=0)

    def _new(self, events: tuple[UserEvent, ...]) -> list[UserEvent]:
        """Filter out events already seen; the agent keeps returning its recent ones."""
        known, self._known = self._known, frozenset(event.id for event in events)
        return [event for event in events if event.id not in known]
