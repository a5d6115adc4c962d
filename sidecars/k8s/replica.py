"""The Nomad task of one replica: it runs etcd and the control plane in the replica's namespace.

    replica.py CLUSTER NUMBER PORT REVISION ROOT

etcd's leader also runs the controller. SIGHUP writes a snapshot of etcd for a backup.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import ssl
import sys
import threading
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from sidecars.k8s import programs, snapshots
from sidecars.k8s.jail import Jail, hold_root
from sidecars.k8s.local import Etcd, Local
from sidecars.k8s.programs import API, CONTROLLER, ETCD, MANAGER, RELAY, SCHEDULER
from sidecars.k8s.records import SNAPSHOT, Member, Orders, Report, job_of
from sidecars.netns.kubernetes import ORDERS, REPORT
from sidecars.netns.namespace import NICS, Namespace
from sidecars.netns.records import DATA, Json
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.files import sync_directory, write_durably
from sidecars.runtime.log import LOG, StateLog

FIRST_UID = 0x7800_0000  # above those of the NFS gateways
BUSY_SECONDS, IDLE_SECONDS, STABLE_SECONDS, HUNG_SECONDS = 1.0, 3.0, 10.0, 180.0
SNAPSHOT_SECONDS, CONTROLLER_SECONDS = 3600.0, 30.0
WASTED_BYTES, REPORT_BYTES = 256 * 2**20, 100_000


class Plane:
    """A replica's programs, for as long as its namespace exists."""

    def __init__(self, namespace: Namespace, root: Path, orders: Orders, member: Member) -> None:
        uid = FIRST_UID + 2 * int((NICS / namespace.name / "ifindex").read_text())
        self._data = DATA / job_of(orders.id, member.number)
        self.core = Jail(namespace, f"m{member.number}", root, uid, self._data)
        self._edge = Jail(namespace, f"c{member.number}", root, uid + 1)
        self.stop()
        for each in (self.core, self._edge):
            each.prepare()
        self.core.write(files := programs.files(orders, member))
        self._edge.write({name: files[name] for name in ("ca.crt", "controller.pem")})
        script = Path(os.environ["NOMAD_TASK_DIR"], "controller.py").read_text()
        self._edge.write({"controller.py": script, "resolv.conf": "nameserver 127.0.0.1\n"})
        self.etcd = Etcd(self.core.sockets / programs.ETCD_SOCKET)
        trust = ssl.create_default_context(cadata=files["ca.crt"])
        self._api = Local(self._edge.sockets / programs.API_SOCKET, trust)
        self._answered: dict[str, float] = {}
        self.follow(orders, member)

    def follow(self, orders: Orders, member: Member) -> None:
        """Take new orders, and pass them to the controller without the keys."""
        self._orders, self._member = orders, member
        passed = replace(orders, secrets={}, members=[])
        self._edge.write({ORDERS: passed.dump().decode(), "openstack.crt": orders.login["ca"]})

    def stop(self) -> None:
        for each in (CONTROLLER, RELAY, SCHEDULER, MANAGER, API, ETCD):
            self._jail(each).unit(each).stop()

    def cycle(self) -> Report:
        """Start what is due, and return the replica's state. Raises `OSError`."""
        orders, member = self._orders, self._member
        if not (self._data / "etcd/member/wal").exists():
            if member.joined:
                self.stop()
                return Report(empty=True, fault="it has lost etcd's data")
            if orders.seed != member.number and member.peer_url not in orders.peers:
                return Report(fault="it waits to join etcd")
            if orders.seed == member.number and orders.snapshot:
                self._restore()
        self._keep(ETCD)
        status = self._status()
        leads = bool(status) and status.get("leader") == status["header"]["member_id"]
        if not leads and self._edge.unit(CONTROLLER).running:
            self._edge.unit(CONTROLLER).stop()
        if not status.get("leader") or status.get("isLearner"):
            return Report(
                fault="its etcd is in no quorum" if status else "its etcd does not answer"
            )
        peers = self._tend_etcd(status, leads=leads)
        fault = self._run_kubernetes(leads=leads)
        alarm = "etcd is full or corrupt" if status.get("errors") else ""
        inside = self._inside() if leads else {}
        return Report(voter=True, ready=not fault, fault=alarm or fault, peers=peers, inside=inside)

    def _jail(self, program: str) -> Jail:
        return self._edge if program in (RELAY, CONTROLLER) else self.core

    def _keep(self, program: str) -> None:
        if not self._jail(program).unit(program).running:
            LOG.info("starting %s", program)
            command = programs.commands(self._orders, self._member)[program]
            self._jail(program).start(program, command, "Restart=no")
            self._answered[program] = time.monotonic()

    def _heard(self, program: str, *, answered: bool) -> None:
        """Restart a program that has long been silent."""
        if answered:
            self._answered[program] = time.monotonic()
        elif time.monotonic() - self._answered.setdefault(program, time.monotonic()) > HUNG_SECONDS:
            self._jail(program).unit(program).stop()

    def _status(self) -> Json:
        status: Json = {}
        with suppress(OSError):
            status = self.etcd.call("maintenance/status")
        self._heard(ETCD, answered=bool(status))
        return status

    def _tend_etcd(self, status: Json, *, leads: bool) -> list[str]:
        """Apply the robot's change, promote learners and free space. Return the leader's peers."""
        members: dict[str, Json] = {}
        with suppress(OSError):  # etcd refuses until its members are connected and have caught up
            if self._orders.change.get("by") == self._member.number:
                self.etcd.change(self._orders.change)
        with suppress(OSError):
            members = self.etcd.members() if leads else {}
            for each in members.values():
                if each.get("isLearner") and each.get("name"):
                    self.etcd.call("cluster/member/promote", ID=each["ID"])
            # Defragmenting blocks a member, so each has its own minute.
            turn = int(time.time() / 60) % 10 == self._member.number % 10
            if turn and int(status["dbSize"]) - int(status["dbSizeInUse"]) > WASTED_BYTES:
                self.etcd.shrink(status["header"]["member_id"])
        return sorted(members)

    def _run_kubernetes(self, *, leads: bool) -> str:
        for each in (API, RELAY, *[CONTROLLER] * leads):
            self._keep(each)
        status = 0
        with suppress(OSError):
            status, _ = self._api.ask("/readyz")
        self._heard(API, answered=status == 200)
        if status != 200:
            return f"its {API} is not ready"
        for each in (MANAGER, SCHEDULER):
            self._keep(each)
        young = (each for each in (MANAGER, SCHEDULER) if self.core.uptime(each) < STABLE_SECONDS)
        return next((f"its {each} has just started" for each in young), "")

    def _inside(self) -> Json:
        """Return the running controller's report. It is less trusted than this process."""
        found: Json = {}
        with suppress(OSError, ValueError, TypeError):
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
            with os.fdopen(os.open(self._edge.sockets / REPORT, flags), "rb") as file:
                age = time.time() - os.fstat(file.fileno()).st_mtime
                if age < min(CONTROLLER_SECONDS, self._edge.uptime(CONTROLLER)):
                    found = dict(json.loads(file.read(REPORT_BYTES)))
        self._heard(CONTROLLER, answered=bool(found))
        return found

    def _restore(self) -> None:
        snapshot, restored = self._data / "snapshot", self._data / "restored"
        shutil.rmtree(restored, ignore_errors=True)
        snapshots.fetch(self._orders, snapshot, self.core.config.with_name("key"))
        self.core.prepare()
        self.core.start(
            ETCD, programs.restore(self._orders, self._member), "Type=oneshot", "Restart=no"
        )
        restored.rename(self._data / "etcd")
        sync_directory(self._data)
        snapshot.unlink()


class Replica(Daemon):
    """Waits for the namespace and its orders, runs a `Plane` there, and reports."""

    def __init__(self, number: int, port: str, revision: str, root: str) -> None:
        super().__init__()
        self._number, self._revision, self._namespace = number, revision, Namespace.of(port)
        self._root, self._log, self._read = hold_root(root), StateLog(), 0
        self._snapshot, self._saving = (
            Path(os.environ["NOMAD_ALLOC_DIR"], SNAPSHOT),
            threading.Lock(),
        )
        self._plane: Plane | None = None

    def start(self) -> None:
        signal.signal(
            signal.SIGHUP, lambda *_: threading.Thread(target=self._save, daemon=True).start()
        )

    def cycle(self) -> None:
        try:
            report = self._current().cycle()
        except OSError as error:
            report = Report(fault=str(error)[-300:])
        self._log(report.fault or "ready")
        self.interval = IDLE_SECONDS if report.ready else BUSY_SECONDS
        with suppress(FileNotFoundError, FileExistsError):  # its predecessor may still write
            report = replace(report, number=self._number, revision=self._revision)
            write_durably(self._namespace.directory / REPORT, report.dump().decode(), 0o600)
            if time.time() - self._snapshot.stat().st_mtime > SNAPSHOT_SECONDS:
                self._snapshot.unlink()

    def shutdown(self) -> None:
        (self._namespace.directory / REPORT).unlink(missing_ok=True)
        if self._plane:
            self._plane.stop()
            shutil.rmtree(self._plane.core.config, ignore_errors=True)

    def _current(self) -> Plane:
        if self._plane and not self._plane.core.config.exists():  # the namespace is new
            self._plane = None
        if not (file := self._namespace.directory / ORDERS).exists():
            raise OSError("it waits for its namespace: bob service show netns")
        if (changed := file.stat().st_mtime_ns) != self._read or not self._plane:
            orders = Orders.parse(file.read_bytes())
            for each in (e for e in orders.members if e.number == self._number):
                if self._plane:
                    self._plane.follow(orders, each)
                elif each.revision == self._revision:
                    self._plane = Plane(self._namespace, self._root, orders, each)
            self._read = changed
        if not self._plane:
            raise OSError("it waits for its orders")
        return self._plane

    def _save(self) -> None:
        try:
            with self._saving:
                if self._plane:
                    snapshots.save(self._plane.etcd.snapshot(), self._snapshot)
        except OSError as error:
            LOG.warning("no snapshot: %s", error)


if __name__ == "__main__":
    serve(lambda: Replica(int(sys.argv[2]), *sys.argv[3:]), f"{sys.argv[1]}: ")
