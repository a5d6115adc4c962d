"""Keeps the attached NFS exports mounted on this host and reports them; prepares it for arrays."""

from __future__ import annotations

import json
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from bob.agent.machine import Machine
from bob.clients.consul import Consul, KvEntry
from bob.clients.http import Refused
from bob.daemon.parts import Works, paced
from bob.errors import BobError
from bob.keys import NAS_REPORTS, TIERS_KEY
from bob.storage.packages import ISCSI_INITIATOR, NFS_CLIENT
from bob.waiting import Deadline

if TYPE_CHECKING:
    from bob.tiers.mounting import Mounts

IDLE_SECONDS, PROBE_SECONDS, CHECKING_SECONDS, INSTALL_SECONDS = 60.0, 15.0, 2.0, 600.0


class Nas:
    """Follows the record of tiers. Without an export it only waits for a change."""

    def __init__(self, consul: Consul, node: str) -> None:
        self._consul, self._node = consul, node
        self._mounts: Mounts | None = None
        self._index, self._wait = 0, IDLE_SECONDS

    def works(self) -> Works:
        return paced("nas", self._step)

    def _step(self) -> float:
        kv, key = self._consul.kv, NAS_REPORTS + self._node
        try:
            found = kv.read(TIERS_KEY, index=self._index, wait=self._wait)
        except Refused:  # the policy of an earlier Bob, until an export is attached
            return PROBE_SECONDS
        self._index = found.index
        # Not `tiers.parse`: a host without exports need not load its models.
        kinds = {e["kind"] for e in found.value.json()["tiers"].values()} if found.value else set()
        if found.value and (self._mounts or kinds & {"nfs", "array"}):
            report = {"index": found.value.modify_index, "exports": self._reconcile(found.value)}
            if not (known := kv.get(key)) or known.json() != report:
                kv.put(key, json.dumps(report))
            if "array" in kinds:
                self._install_initiator()
        return 0.1

    def _install_initiator(self) -> None:
        """Install open-iscsi, and have it generate this host's initiator name."""
        from bob.agent.tasks import packages

        name = Machine().path("/etc/iscsi/initiatorname.iscsi")
        if not name.exists() or "InitiatorName=" not in name.read_text():
            packages.install(Machine(), self._node, ISCSI_INITIATOR, Deadline(INSTALL_SECONDS))
            Machine().run("/lib/open-iscsi/startup-checks.sh", timeout=IDLE_SECONDS)

    def _reconcile(self, entry: KvEntry) -> dict[str, Any]:
        from bob.agent.tasks import packages
        from bob.storage import tiers
        from bob.tiers import exports, mounting

        self._mounts = self._mounts or mounting.Mounts(self._node)
        wanted = tiers.parse(entry).of(tiers.NFS)
        self._wait = CHECKING_SECONDS if any(e.checking for e in wanted.values()) else PROBE_SECONDS
        if wanted and not Machine().path("/sbin/mount.nfs").exists():
            try:
                packages.install(Machine(), self._node, NFS_CLIENT, Deadline(INSTALL_SECONDS))
            except BobError as error:
                failed = exports.Result(exports.UNMOUNTED, error.message[:200])
                return dict.fromkeys(wanted, asdict(failed))
        return {name: asdict(each) for name, each in self._mounts.reconcile(wanted).items()}
