"""Runs this server's store, keeps it complete, and reports that in its Consul check."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import asdict, dataclass, replace

from bob import logs
from bob.clients.consul import Consul
from bob.clients.http import Unreachable
from bob.daemon import codec
from bob.daemon.check import CRITICAL, PASSING, CheckReporter, Said
from bob.errors import BobError, Temporary
from bob.keys import MONITORING_PROGRESS, MONITORING_STORES_KEY
from bob.machine import programs
from bob.monitoring import documents
from bob.monitoring.relays import TIMEOUT, Relays
from bob.monitoring.settings import CERTIFICATE, Settings
from bob.monitoring.store import decide, downsampling, schema
from bob.monitoring.store.decide import Copy, Facts, Progress
from bob.monitoring.store.unit import Unit
from bob.provision.agents import STORE_SERVICE
from bob.waiting import Deadline
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.influx import WRITABLE, Client, Failed, has_room

COMPLETE = "complete"
# Not routed-by-haproxy: an older template would publish all of InfluxDB's endpoints.
TAGS = ("haproxy-tls", "haproxy-check=/ping")
CALM_SECONDS, BUSY_SECONDS, SIZE_SECONDS = 10.0, 2.0, 60.0
COPY_SECONDS = 24 * 3600.0


@dataclass(frozen=True)
class _Applied:
    settings: Settings
    address: str
    admin: Client


@dataclass(frozen=True)
class _Copying:
    copy: Copy
    child: subprocess.Popen[str]
    deadline: Deadline


class Keeper:
    """The control loop of this server's store. `consul` needs the robot's permissions."""

    def __init__(
        self, node: str, consul: Consul, settings: Callable[[], Settings | None], unit: Unit
    ) -> None:
        self.said = Said(CRITICAL, "starting")
        self._node = node
        self._consul = consul
        self._settings = settings
        self._unit = unit
        self._file = unit.data / "progress.json"
        self._relays = Relays(consul)
        self._reporter: CheckReporter | None = None
        self._applied: _Applied | None = None
        self._accepting: bool | None = None
        self._oversized, self._next_size = False, Deadline(0)
        self._copying: _Copying | None = None

    def step(self) -> float:
        """Run one cycle and return the seconds until the next.

        Raises `BobError` if Consul or Nomad is unavailable.
        """
        try:
            return self._step()
        except BobError:
            if self._applied:  # relays keep writing without a quorum
                self._limit_disk(self._applied.admin, self._applied.settings)
            raise

    def downsample(self) -> bool:
        """Downsample one hour; return False if none was due.

        Call this from a separate thread, because it can take minutes.
        """
        if (applied := self._applied) is None or self.said.status != PASSING:
            return False
        settings, admin = applied.settings, applied.admin
        with closing(Client(admin.endpoint, downsampling.TIMEOUT)) as client:
            return downsampling.advance(client, self._unit.data, settings.raw_days, time.time())

    def _step(self) -> float:
        settings = self._settings()
        stores = documents.read(self._consul, MONITORING_STORES_KEY) if settings else {}
        if settings is None or self._node not in stores:
            self._retire()
            return BUSY_SECONDS if settings else CALM_SECONDS
        try:
            fault = self._keep(settings, stores)
        except Unreachable:
            raise
        except (BobError, OSError) as error:
            fault = str(error)
        said = Said(CRITICAL if fault else PASSING, fault or COMPLETE)
        if said != self.said:
            logs.get().info("monitoring store", state=said.sentence)
        self.said = said
        if self._reporter is None:
            port = int(stores[self._node].rpartition(":")[2])
            self._reporter = CheckReporter(
                self._consul, STORE_SERVICE, lambda: self.said, time.monotonic, port=port, tags=TAGS
            )
        self._reporter.step()
        return BUSY_SECONDS if fault or self._copying else CALM_SECONDS

    def _retire(self) -> None:
        self._cancel_copy()
        if self._reporter:
            self._consul.agent.deregister_service(STORE_SERVICE)
        self._unit.remove(self._consul)
        self._reporter = self._applied = None
        self.said = Said(CRITICAL, "starting")

    def _keep(self, settings: Settings, stores: Mapping[str, str]) -> str:
        """Run the store and advance its copies. Return why it is incomplete, or ""."""
        admin = self._running(settings, stores[self._node])
        known = self._load()
        published = self._consul.kv.list(MONITORING_PROGRESS)
        peers = codec.Shelf(Progress, MONITORING_PROGRESS, lambda _: Progress()).read(published)
        if peers.pop(self._node, None) != known:  # peers must know of it before it takes writes
            self._save(known)
        if full := self._limit_disk(admin, settings):
            self._cancel_copy()
            return full
        if self._copying and self._copying.child.poll() is None:
            if not self._copying.deadline.passed():
                return "" if self.said.status == PASSING else self.said.sentence
            programs.kill(self._copying.child)
        known = self._finish_copy(known)

        peers = {name: each for name, each in peers.items() if name in stores}
        relays = list(self._relays.backlogs(settings).values())
        facts = Facts(self._node, time.time(), relays, peers, frozenset())
        progress = decide.observe(known, facts)
        if progress != known:
            self._save(progress)
        needed = {*progress.copy_from, *progress.fill_from}
        reachable = (peer for peer in needed if _responds(settings, stores[peer]))
        facts = replace(facts, reachable=frozenset(reachable))
        fault = decide.missing(progress, facts, serving=self.said.status == PASSING)
        if copy := decide.next_copy(progress, facts):
            self._start_copy(copy, settings, stores[copy.peer], admin)
        return fault

    def _running(self, settings: Settings, address: str) -> Client:
        applied = self._applied
        if not self._unit.initialized:
            self._cancel_copy()
            self._file.unlink(missing_ok=True)
        elif applied and (applied.settings, applied.address) == (settings, address):
            self._applied = None  # if the query fails, the next cycle sets the store up again
            applied.admin.query("SHOW DATABASES")
            self._applied = applied
            return applied.admin
        self._applied = self._accepting = None
        admin = Client(self._unit.ensure(address, settings.secrets[CERTIFICATE], settings.ca))
        schema.ensure(admin, settings)
        self._applied, self._next_size = _Applied(settings, address, admin), Deadline(0)
        return admin

    def _limit_disk(self, admin: Client, settings: Settings) -> str:
        """Enforce `store_size` and free disk space. Return why writes are refused, or "".

        If something else has filled the disk, no history is dropped: the store only refuses writes.
        """
        if self._next_size.passed():
            over = schema.size_of(self._unit.data) > settings.store_size
            dropped = over and schema.drop_oldest(admin, time.time() - 2 * downsampling.HOUR)
            if dropped:
                logs.get().warning("dropped the oldest metrics to stay within store_size")
            self._oversized = over and not dropped
            self._next_size = Deadline(0 if dropped else SIZE_SECONDS)
        full = ""
        if not has_room(self._unit.data):
            full = "refuses writes: its disk is nearly full"
        elif self._oversized:
            full = "refuses writes: raise its limit with bob config set monitoring store_size=MIB"
        if self._accepting != (not full):
            schema.accept_writes(admin, not full)
            self._accepting = not full
        return full

    def _start_copy(self, copy: Copy, settings: Settings, source: str, admin: Client) -> None:
        arguments = {
            "source": asdict(settings.store(source)),
            "target": asdict(admin.endpoint),
            "since": copy.since,
            "raw_days": settings.raw_days,
        }
        child = programs.start(programs.own_module("bob.monitoring.store.copy"))
        self._copying = _Copying(copy, child, Deadline(COPY_SECONDS))
        if child.stdin:
            child.stdin.write(json.dumps(arguments) + "\n")
            child.stdin.flush()

    def _finish_copy(self, known: Progress) -> Progress:
        copying, self._copying = self._copying, None
        if copying is None:
            return known
        ended, copy = programs.end(copying.child, TIMEOUT), copying.copy
        if ended is None or ended.code:
            why = ended.errors.strip()[-300:] if ended else "timeout"
            raise Temporary(f"the copy from {copy.peer} failed: {why}")
        logs.get().info("copied metrics", peer=copy.peer, full=not copy.since, points=ended.output)
        self._save(known := decide.copied(known, copy))
        return known

    def _cancel_copy(self) -> None:
        if self._copying:
            programs.kill(self._copying.child)
            programs.end(self._copying.child, TIMEOUT)
        self._copying = None

    def _load(self) -> Progress:
        try:
            return codec.load(Progress, self._file.read_bytes())
        except (FileNotFoundError, codec.Unreadable):
            return Progress()

    def _save(self, progress: Progress) -> None:
        content = codec.dump(progress)
        write_if_changed(self._file, content.decode())
        self._consul.kv.put(MONITORING_PROGRESS + self._node, content)


def _responds(settings: Settings, address: str) -> bool:
    try:
        with closing(Client(settings.store(address), TIMEOUT)) as client:
            return len(client.rows("SHOW DATABASES")) == len(WRITABLE)
    except Failed:
        return False
