"""The leader's audit of Nova against the hosts and Ceph, for `bob status` and `bob doctor`.

Nova is queried when the set of running VMs or a broken VM changes, when the last result has been
deleted, and otherwise every `CALM_SECONDS`; never during an evacuation.
"""

from __future__ import annotations

import json
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from bob import logs
from bob.clients.consul import Consul, MemberStatus, Txn, TxnResult
from bob.clients.nomad import Nomad
from bob.cloud import broken_vms, failover, host_groups
from bob.cloud.failover import Demand, Load
from bob.cloud.plan import COMPUTE
from bob.cloud.room import PRE_CEPH
from bob.daemon.parts import Beat
from bob.keys import CLOUD_AUDIT_KEY, COMPUTE_HOSTS, EVACUATION_KEY, HA_LEASES, SERVICES
from bob.services.catalogue import own_catalogue
from bob.services.nova import NovaReader, Server
from bob.services.openstack import environment, login_of
from bob.storage import record
from computeha.model import UNNAMED, UNSEEN, ending

GLANCE_SECONDS, CALM_SECONDS = 60.0, 900.0
PATIENCE = 180.0
POOL, UNKNOWN = "vms", "unknown"
UUID_LENGTH = 36


@dataclass(frozen=True)
class Facts:
    """The input of an audit.

    `capacities` comes from Placement. `running` holds each host's VMs by id suffix (see `ending`).
    `unknown_disks` are the RBD images of VMs that Nova reports as nonexistent. `unbound` VMs have a
    port that is not bound to their host.
    """

    servers: Sequence[Server]
    capacities: Mapping[str, Mapping[str, int]]
    running: Mapping[str, Collection[str]] = field(default_factory=dict)
    unknown_disks: Sequence[str] = ()
    on_ceph: bool = False
    now: float = 0.0
    kvm: Mapping[str, bool] = field(default_factory=dict)
    groups: Sequence[host_groups.HostGroup] = ()
    unbound: Sequence[Server] = ()

    def allowed(self, server: Server) -> frozenset[str] | None:
        """Return the hosts that a VM's host groups allow, or None for all."""
        return host_groups.allowed(self.groups, server.project, host_groups.named_in(server.specs))


def judge(facts: Facts) -> dict[str, Any]:
    """Compute the audit result. No I/O.

    `stranded` lists the hosts whose VMs would not fit elsewhere. It and `broken_vms` are for
    `bob status`, and `findings` is for `bob doctor`.
    """
    vms: dict[str, list[Demand]] = defaultdict(list)
    for server in facts.servers:
        vms[server.host].append(Demand(server.memory, server.cores, facts.allowed(server)))
    closed = [host for host, units in facts.capacities.items() if units.get("DISK_GB") == 0]
    free = {
        host: Load(
            units["MEMORY_MB"] - sum(vm.memory for vm in vms[host]),
            units["VCPU"] - sum(vm.cores for vm in vms[host]),
        )
        for host, units in facts.capacities.items()
    }
    stranded = failover.stranded({h: room for h, room in free.items() if h not in closed}, vms)
    strays = broken_vms.strays(facts.servers, facts.running)
    unbound = [each for each in facts.unbound if all(each != vm for vm, _ in strays)]
    broken = (
        *broken_vms.stray_findings(strays, facts.running, facts.now),
        *broken_vms.findings(facts.servers, facts.now),
        *broken_vms.network_findings(unbound),
    )
    findings = (
        *_capacity(facts, free, stranded),
        *map(_pre_ceph, closed),
        *_unknown(facts),
        *broken,
        *_emulating(facts),
        *_misplaced(facts),
    )
    return {
        "stranded": stranded,
        "broken_vms": [f"{subject}: {what}" for subject, what, _ in broken],
        "findings": [dict(zip(("subject", "what", "cure"), f, strict=True)) for f in findings],
    }


def _capacity(
    facts: Facts, free: Mapping[str, Load], stranded: Sequence[str]
) -> Iterator[tuple[str, str, str]]:
    if stranded:
        what = f"the VMs of {' or '.join(stranded)} would not all fit on the other hosts"
        group = ", extend their host group" * bool(facts.groups)
        yield "failover", what, f"Add a host (bob add-node){group}, or remove VMs."
    for host, room in free.items():
        if room.memory < 0:
            yield (
                "memory",
                f"the VMs of {host} use {-room.memory} MiB more memory than it offers",
                "They keep running. Migrate some away, or raise compute's memory_ratio.",
            )
    offered = max((units.get("DISK_GB", 0) for units in facts.capacities.values()), default=0)
    given = sum(server.disk for server in facts.servers)
    if facts.on_ceph and 0 < offered < given:
        yield (
            "disk",
            f"the VMs' disks total {given} GiB, but Ceph offers {offered} GiB",
            "Add disks, or raise disk_ratio of the compute service.",
        )


def _misplaced(facts: Facts) -> Iterator[tuple[str, str, str]]:
    outside, together = [], defaultdict(list)
    for vm in (each for each in facts.servers if each.host in facts.capacities):
        if (allowed := facts.allowed(vm)) is not None and vm.host not in allowed:
            outside.append(vm.name)
        if vm.together and vm.state == "active":
            together[vm.together].append(vm)
    split = [vm.name for vms in together.values() if len({e.host for e in vms}) > 1 for vm in vms]
    for subject, names, what in (
        ("host groups", outside, "are outside their host group"),
        ("affinity", split, "should share a host with their group"),
    ):
        if names:
            listed = ", ".join(sorted(names)[: broken_vms.LISTED])
            yield subject, f"these VMs {what}: {listed}", "Run bob balance, or: bob vm move NAME"


def _emulating(facts: Facts) -> Iterator[tuple[str, str, str]]:
    """Report hosts without KVM, unless none has it: the operator has already accepted that."""
    known = {host: has for host, has in facts.kvm.items() if host in facts.capacities}
    if any(known.values()) and (slow := sorted(host for host, has in known.items() if not has)):
        what = f"{', '.join(slow)} has no KVM: its VMs are emulated, and cannot live-migrate"
        yield "KVM", what, "Enable VT-x or SVM in its firmware, and reboot it."


def _pre_ceph(host: str) -> tuple[str, str, str]:
    cure = (
        "Move each to Ceph: openstack server shelve --wait NAME, then unshelve it. That keeps the "
        "root disk and volumes, but not a flavor's ephemeral disk."
    )
    return "local disks", f"{host} {PRE_CEPH}, and these cannot be evacuated", cure


def _unknown(facts: Facts) -> Iterator[tuple[str, str, str]]:
    known = {ending(server.id) for server in facts.servers} | {UNNAMED, UNSEEN}
    for host, vms in facts.running.items():
        for vm in sorted(set(vms) - known):
            what = f"{host} runs a VM that Nova does not know; its id ends in {vm}"
            cure = (
                f"To remove it, on {host}: vm=$(virsh list --uuid | grep {vm}) && "
                "virsh destroy $vm && virsh undefine --keep-nvram --keep-tpm $vm"
            )
            yield f"{UNKNOWN} VM", what, cure
    for image in facts.unknown_disks:
        cure = (
            f"On a server, to keep a copy: rbd export {POOL}/{image} FILE. To remove it once its "
            f"VM is stopped: rbd rm {POOL}/{image}"
        )
        yield f"{UNKNOWN} disk", f"{POOL}/{image} belongs to no VM that Nova knows", cure


class Auditor:
    """Runs the audit periodically on the leader.

    `consul` needs the robot's permissions. `commit` writes only while this agent is the leader.
    """

    def __init__(
        self,
        consul: Consul,
        nomad: Callable[[], Nomad],
        leads: Callable[[], bool],
        commit: Callable[[Txn], TxnResult],
    ) -> None:
        self._consul = consul
        self._nomad = nomad
        self._leads = leads
        self._commit = commit
        self._reader: NovaReader | None = None
        self._broken: Sequence[Server] = ()
        self._last: tuple[object, float] = (None, 0.0)

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Audit until `stop` is set. Errors are only logged, as Nova may be down for long."""
        fault = logs.Fault("cloud audit")
        beat(GLANCE_SECONDS + PATIENCE)
        while not stop.wait(GLANCE_SECONDS):
            try:
                if self._leads():
                    self.look(lambda: beat(PATIENCE))
                fault.passed()
            except Exception as error:
                self._reader = None  # the password may have changed
                fault.failed(error)
            beat(GLANCE_SECONDS + PATIENCE)

    def look(self, alive: Callable[[], None]) -> None:
        """Run an audit if one is due, and store the result if it has changed."""
        before = self._consul.kv.get(CLOUD_AUDIT_KEY)
        if self._consul.kv.get(SERVICES + COMPUTE) is None:
            if before:
                self._commit(self._consul.txn().delete(CLOUD_AUDIT_KEY))
            return
        if self._consul.kv.get(EVACUATION_KEY):
            return  # leave Nova's capacity to the evacuation
        running, (seen, at) = self._running(), self._last
        # Recheck unknown VMs and disks promptly: an operator may be removing them.
        urgent = not before or any(UNKNOWN in f["subject"] for f in before.json()["findings"])
        calm = running == seen and not urgent and time.monotonic() - at < CALM_SECONDS
        if calm and not self._has_changed(self._broken):
            return
        facts = self._sense(running, alive)
        found = judge(facts)
        broken = broken_vms.among(facts.servers, facts.now)[: broken_vms.LISTED]
        self._broken = [*broken, *facts.unbound]
        if before is None or before.json() != found:
            self._commit(self._consul.txn().set(CLOUD_AUDIT_KEY, json.dumps(found, indent=2)))
        settled = not broken_vms.strays(facts.servers, facts.running)
        self._last = (running if settled else None), time.monotonic()

    def _has_changed(self, servers: Sequence[Server]) -> bool:
        """Return whether any of these VMs changed or was deleted. Cheaper than a full listing."""
        nova = self._reader
        return any(nova is None or nova.server(each.id) != each for each in servers)

    def _sense(self, running: Mapping[str, set[str]], alive: Callable[[], None]) -> Facts:
        """Gather the facts for an audit.

        VMs come and go, so a VM or disk counts only if present both before and after the Nova
        query.
        """
        if self._reader is None:
            admin = environment(own_catalogue(), self._consul, self._nomad().variables)
            login = login_of(self._consul, admin)
            self._reader = NovaReader(login, alive)
        _, ceph = record.working(self._consul) or (None, None)
        nova = self._reader
        disks = set(ceph.images(POOL)) if ceph else set()
        servers = nova.servers()
        unbound = broken_vms.unbound(servers, nova.ports())[: broken_vms.LISTED]
        owners = {image[:UUID_LENGTH] for image in disks if image[UUID_LENGTH:].startswith("_disk")}
        gone = {vm for vm in owners - {s.id for s in servers} if nova.server(vm) is None}
        left = disks.intersection(ceph.images(POOL)) if ceph and gone else set()
        return Facts(
            servers,
            nova.capacities(),
            {host: vms & running.get(host, set()) for host, vms in self._running().items()},
            sorted(image for image in left if image[:UUID_LENGTH] in gone),
            on_ceph=ceph is not None,
            now=time.time(),
            kvm={
                entry.key.removeprefix(COMPUTE_HOSTS): bool(entry.json()["kvm"])
                for entry in self._consul.kv.list(COMPUTE_HOSTS)
            },
            groups=host_groups.of_aggregates(nova.aggregates()),
            unbound=[vm for vm in unbound if nova.server(vm.id) == vm],  # else it has just moved
        )

    def _running(self) -> dict[str, set[str]]:
        """Return the running VMs of each live host that compute HA monitors."""
        alive = {m.name for m in self._consul.agent.members() if m.status is MemberStatus.ALIVE}
        leases = {e.key.removeprefix(HA_LEASES): e.json() for e in self._consul.kv.list(HA_LEASES)}
        return {host: set(lease.get("vms", ())) for host, lease in leases.items() if host in alive}
