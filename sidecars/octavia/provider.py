"""Publishes Octavia's load balancers as namespace groups, and stores what the hosts report.

One instance holds a lock and does the work. The database is the source of truth: after a restore of
either it or Consul, the next full pass makes them agree.
"""

from __future__ import annotations

import json
import secrets
import threading
import time
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

from octavia.certificates.manager.barbican import BarbicanCertManager
from octavia.common import service
from octavia.common.exceptions import APIException
from octavia.common.tls_utils import cert_parser

from sidecars.netns import records
from sidecars.netns.records import BALANCER, Group, Json, Status, digest
from sidecars.octavia import checks, database, decide, graphs
from sidecars.octavia.decide import Progress, Tree
from sidecars.octavia.ownership import Ownership
from sidecars.runtime import consul
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG
from sidecars.runtime.settings import address_of, secrets_directory, token_in

LOCK, PREFIX = "netns/octavia", f"{BALANCER}-"
STANDBY_SECONDS, RETRY_SECONDS, STATISTICS_SECONDS, PASS_SECONDS = 5.0, 5.0, 5.0, 60.0
CHANGE_SECONDS = 120.0  # then a change counts as failed, so that its owner can act again
BUSY_SECONDS = 0.25


class Provider(Daemon):
    """The provider's daemon."""

    stall_seconds, interruptible = 300.0, True

    def __init__(self) -> None:
        super().__init__(address_of("provider"))
        service.prepare_service(["octavia-provider"])
        graphs.install()
        token = token_in(secrets_directory() / "token")
        self._root, self._groups, self._reports, self._counters = (
            consul.Consul(consul.AGENT, token, each)
            for each in ("", records.GROUPS + PREFIX, records.STATUS, records.COUNTERS)
        )
        self._session, self._locked = consul.Session(self._root, "octavia", 15), ""
        self._reported, self._status, self._ownership = threading.Event(), Status(), Ownership()
        self._due: dict[str, float] = {}
        self._pending: dict[str, float] = {}
        self._faults: dict[str, tuple[float, str]] = {}
        self._foreign: dict[str, tuple[float, set[str]]] = {}
        self._statistics: dict[str, list[Json]] = {}
        self._next_pass = self._next_statistics = self._busy_until = 0.0

    def start(self) -> None:
        self._session.start()
        self._reports.watch(self._reported)

    def shutdown(self) -> None:
        self._session.end()

    def health(self, path: str) -> tuple[int, str]:
        """Fail only for a fault of the whole daemon, since that takes this API out of service."""
        since, fault = self._faults.get("", (time.monotonic(), ""))
        return (503, fault) if time.monotonic() - since > CHANGE_SECONDS else super().health(path)

    def cycle(self) -> None:
        self.interval = STANDBY_SECONDS
        try:
            if self._leads():
                self._work(now := time.monotonic())
                self.interval = BUSY_SECONDS if now < self._busy_until else 1.0
            self._faults.pop("", None)
        except Exception as error:  # of the database or of Consul
            self._reported.set()
            self._fail("", error)

    def _fail(self, ident: str, error: Exception) -> None:
        since, known = self._faults.get(ident, (time.monotonic(), ""))
        if known != repr(error):
            LOG.warning("%s: %r", ident or "provider", error)
        self._faults[ident] = since, repr(error)

    def _leads(self) -> bool:
        if (session := self._session.id) and session != self._locked:
            self._next_pass = 0.0
            self._pending.clear()
            self._reported.set()
            held = (self._root.call("GET", f"kv/{LOCK}") or [{}])[0].get("Session", session)
            if held == session and self._root.take(LOCK, b"", session):
                self._locked = session
        return bool(session) and session == self._locked

    def _work(self, now: float) -> None:
        if self._reported.is_set():
            self._read_reports()
        pending = database.balancers(pending=True)
        self._due |= dict.fromkeys(pending - self._pending.keys(), now)
        self._pending = {each: self._pending.get(each, now) for each in pending}
        if pending:
            self._busy_until = now + STANDBY_SECONDS
        if now >= self._next_pass:
            known = self._root.call("GET", f"kv/{records.GROUPS}{PREFIX}?keys") or ()
            idents = database.balancers(pending=False) | {e.partition(PREFIX)[2] for e in known}
            for number, each in enumerate(sorted(idents)):
                self._due.setdefault(each, now + PASS_SECONDS * number / len(idents))
            database.purge()
            self._next_pass = now + PASS_SECONDS
        for each in [ident for ident, at in self._due.items() if at <= now]:
            try:
                done = self._reconcile(each, now - self._pending.get(each, now) > CHANGE_SECONDS)
                self._faults.pop(each, None)
            except Exception as error:  # one load balancer must not block the others
                done = False
                self._fail(each, error)
            self._due[each] = time.monotonic() + RETRY_SECONDS
            if done:
                del self._due[each]
                self._pending.pop(each, None)
        if now >= self._next_statistics:
            self._store_statistics()
            self._next_statistics = now + STATISTICS_SECONDS

    def _read_reports(self) -> None:
        self._reported.clear()
        old = self._status
        new = Status.parse({records.STATUS + k: e.value for k, e in self._reports.read().items()})
        for name in {*old.placements, *new.placements}:
            before, after = ((each.placements.get(name), each.of(name)) for each in (old, new))
            if name.startswith(PREFIX) and before != after:
                self._due[name.removeprefix(PREFIX)] = 0.0
        self._status = new

    def _reconcile(self, ident: str, overdue: bool) -> bool:
        """Publish a load balancer and update its statuses. Return False to be called again."""
        tree, placement = database.read(ident), self._status.placements.get(PREFIX + ident)
        if tree is None or tree.root[decide.PROVISIONING] == decide.DELETING:
            self._groups.delete(ident)
            self._foreign.pop(ident, None)
            if tree and not placement:  # its ports are gone, so its network can be deleted next
                database.delete(tree.doomed())
            return not placement
        foreign, states = self._foreign_members(tree), self._status.of(PREFIX + ident).values()
        config = decide.configuration(tree, foreign)
        refused = bool(placement and placement.error and not placement.hosts)
        try:
            outcome = decide.progress(
                self._publish(tree, config), states, overdue=overdue or refused
            )
        except (APIException, ValueError):
            if not overdue:
                raise
            outcome = Progress.FAILED
        is_pending = tree.root[decide.PROVISIONING].startswith("PENDING")
        if outcome is Progress.WAITING and is_pending:
            return False
        if doomed := tree.doomed():
            database.delete(doomed)
        operating = decide.operating(tree, config, states, foreign)
        database.write(tree, decide.provisioning(tree, outcome), operating)
        return True

    def _foreign_members(self, tree: Tree) -> set[str]:
        """Return the members' addresses that Neutron has since given to another project."""
        root, now = tree.root, time.monotonic()
        until, found = self._foreign.get(root["id"], (0.0, set()))
        if now >= until:
            with suppress(Exception):  # members can be changed while Neutron is down
                members = {each["ip_address"] for each in tree.rows["member"]}
                found = self._ownership.foreign(root["project_id"], members, ())
            self._foreign[root["id"]] = time.monotonic() + PASS_SECONDS / 2, found
        return found

    def _publish(self, tree: Tree, config: Json) -> str:
        """Write the group and return its version. A fault is stored with the old configuration."""
        root, (vip,) = tree.root, tree.rows["vip"]
        key = f"kv/{records.GROUPS}{PREFIX}{root['id']}"
        old = (found := self._root.call("GET", f"{key}?raw&consistent")) and Group.of(found)
        new = Group(
            BALANCER,
            f"load balancer {root['name'] or root['id']}",
            root["project_id"],
            vip["subnet_id"],
            vip["ip_address"],
            old.password if old else secrets.token_urlsafe(6),
            old.config if old else {"listeners": [], "pools": [], "certificates": {}},
        )
        try:
            new = _configured(new, config)
        except Exception as error:
            new = replace(new, fault=str(error) or type(error).__name__)
            raise
        finally:
            if not old or new.dump() != old.dump():
                self._root.call("PUT", key, new.dump())
        return new.version

    def _store_statistics(self) -> None:
        found: dict[str, list[Json]] = {}
        for host, entry in self._counters.read().items() if self._status.placements else ():
            for name, counters in json.loads(entry.value).items():
                if name.startswith(PREFIX) and host in self._status.of(name):
                    found.setdefault(name, []).append(counters)
        for name, replicas in found.items():
            if replicas != self._statistics.get(name):
                database.write_statistics(replicas)
        self._statistics = found


def _configured(group: Group, config: Json) -> Group:
    """Return the group with a new configuration, and with the certificates that this needs."""
    known = group.config["certificates"]
    pems = {
        digest(each): known.get(digest(each)) or _certificate(group.project, each)
        for listener in config["listeners"]
        for each in listener["certificates"]
    }
    listeners = [
        e | {"certificates": [*map(digest, e["certificates"])]} for e in config["listeners"]
    ]
    expires = min((checks.expiry(each).timestamp() for each in pems.values()), default=None)
    new = replace(
        group, config=config | {"listeners": listeners, "certificates": pems, "expires": expires}
    )
    if len(new.dump()) > records.LARGEST:
        raise ValueError(f"its configuration exceeds {records.LARGEST} bytes")
    return new


def _certificate(project: str, reference: str) -> str:
    """Fetch a certificate with its key and chain from Barbican, as PEM."""
    holder = SimpleNamespace(project_id=project, tls_certificate_id=reference)
    found = cert_parser.load_certificates_data(BarbicanCertManager(), holder)
    return str(cert_parser.build_pem(found["tls_cert"]).decode())


if __name__ == "__main__":
    serve(Provider)
