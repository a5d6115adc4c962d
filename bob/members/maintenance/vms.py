"""Live-migrate a compute node's VMs to other hosts.

The VMs move before the node is marked, so compute HA still protects them during the migration. Bob
calls Nova with compute HA's credentials. If the VMs cannot be moved, the node is not drained
either.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from bob import logs
from bob.clients.http import Refused
from bob.errors import DeadlinePassed, Permanent
from bob.keys import HA_LEASES, HA_NOVA_LOGIN_KEY, SERVICES
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.openstack import admin_login
from bob.waiting import Deadline, sleep
from computeha.evacuation.facts import Call, HostFacts, Service, Verb, Vm
from computeha.evacuation.nova import NovaApi
from computeha.evacuation.plan import ALIVE
from computeha.model import ending
from inventory.names import COMPUTE

MOVING_SECONDS = 6 * 3600.0  # Nova migrates one VM at a time and aborts slow migrations itself
LOOK_SECONDS = 1.0
ANSWER_SECONDS = 60.0  # the VMs keep running, so a busy Nova may take its time
TRIES = 3
# The prefix must differ from that of compute HA, which re-enables the hosts it has disabled.
REASON = "maintenance by bob"
STAY = "Or leave them on the host: bob op abort, then bob maintain --leave-vms"
CURE = f"Migrate or stop them, then: bob op retry. {STAY}"


class MoveVms(Step[OperationContext]):
    """Disable the host in Nova and live-migrate its VMs. Nova picks targets; stopped VMs stay."""

    name = "vms"
    title = "Live-migrate its VMs to other hosts"
    timeout = MOVING_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        nova, running = nova_of(context), _running(context)
        if nova is None and running:
            raise Permanent(
                f"{len(running)} VMs are running on {context.target}, and Bob has no Nova "
                "credentials to migrate them",
                cure=f"Store them (bob ha nova), then: bob op retry. {STAY}",
            )
        facts = nova.look(context.target) if nova else HostFacts(None)
        if facts.service is None:
            return DONE
        if facts.service.enabled:
            return needed("Nova may still schedule VMs there")
        left = _left(facts, running)
        return needed(f"{len(left)} are running there") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if (nova := nova_of(context)) is None:
            return
        tries: Counter[str] = Counter()
        refusals: dict[str, str] = {}
        while True:
            facts = nova.look(context.target)
            if facts.service and facts.service.enabled:
                nova.do(Call(Verb.DISABLE, facts.service.id, REASON))
            left = _left(facts, _running(context))
            moved = tries.keys() - {vm.id for vm in left}
            context.say(f"{len(moved)} VMs migrated, {len(left)} to go")
            if not left:
                return
            if deadline.passed():
                names = ", ".join(vm.name for vm in left)
                raise DeadlinePassed(f"{names} still running on {context.target}", cure=CURE)
            if not any(vm.task for vm in left):  # otherwise Nova is still busy with a VM
                vm = choose(left, tries, refusals)
                tries[vm.id] += 1
                _move(nova, vm, refusals)
            sleep(LOOK_SECONDS, context.clock)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        _reopen(context)


class Reopen(Step[OperationContext]):
    """Re-enable the host in Nova for new VMs. Migrated VMs are not moved back."""

    name = "reopen"
    title = "Enable the host in Nova again"

    def probe(self, context: OperationContext) -> Probe:
        nova = nova_of(context)
        closed = nova and _closed(nova.look(context.target))
        return needed("it is disabled for maintenance") if closed else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _reopen(context)


def nova_of(context: OperationContext) -> NovaApi | None:
    """Return a Nova client, or None unless the target is a compute node and credentials exist."""
    login = login_of(context)
    return NovaApi(login, timeout=ANSWER_SECONDS) if login else None


def login_of(context: OperationContext) -> Mapping[str, str] | None:
    """Return the `Login` fields for a compute node: compute HA's, else those of Bob's own cloud."""
    nodes = context.records.cluster().nodes
    if context.target not in {node.name for node in nodes if COMPUTE in node.roles}:
        return None
    if stored := context.consul.kv.get(HA_NOVA_LOGIN_KEY):
        return dict(stored.json())
    return admin_login(context) if context.consul.kv.get(SERVICES + COMPUTE) else None


def choose(left: Sequence[Vm], tries: Mapping[str, int], refusals: Mapping[str, str]) -> Vm:
    """Choose the next VM to migrate: the one with the fewest attempts.

    Pure; the mappings are keyed by VM id. Raises `Permanent` if every VM has used up its attempts
    or cannot be live-migrated.
    """
    movable = [vm for vm in left if vm.state in ALIVE and tries.get(vm.id, 0) < TRIES]
    if movable:
        return min(movable, key=lambda vm: tries.get(vm.id, 0))
    reasons = []
    for vm in left:
        gave_up = f"Nova gave up; see openstack server event list {vm.id}"
        reason = gave_up if vm.state in ALIVE else f"its state is {vm.state}"
        reasons.append(f"{vm.name}: {refusals.get(vm.id, reason)}")
    raise Permanent(f"live migration failed for {len(left)} VMs: {'; '.join(reasons)}", cure=CURE)


def _move(nova: NovaApi, vm: Vm, refusals: dict[str, str]) -> None:
    """Request a live migration. If the response is lost, the next poll shows whether it started."""
    logs.get().info("querying Nova", verb=Verb.MIGRATE, subject=vm.name)
    try:
        nova.do(Call(Verb.MIGRATE, vm.id, vm.name))
    except Refused as error:
        refusals[vm.id] = str(error)


def _reopen(context: OperationContext) -> None:
    """Re-enable the host in Nova, unless it was disabled for another reason."""
    nova = nova_of(context)
    if nova and (service := _closed(nova.look(context.target))):
        nova.do(Call(Verb.ENABLE, service.id))


def _closed(facts: HostFacts) -> Service | None:
    """Return the host's compute service if Bob disabled it for maintenance."""
    service = facts.service
    return service if service and not service.enabled and service.reason == REASON else None


def _left(facts: HostFacts, running: Collection[str]) -> list[Vm]:
    """Return the VMs that can be live-migrated, and those running despite their state in Nova."""
    return [vm for vm in facts.vms if vm.state in ALIVE or ending(vm.id) in running]


def _running(context: OperationContext) -> Collection[str]:
    """Return the running VMs that the host itself reports in `computeha.model.Lease.vms`."""
    entry = context.consul.kv.get(HA_LEASES + context.target)
    return tuple(entry.json().get("vms", ())) if entry else ()
