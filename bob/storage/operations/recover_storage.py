"""`bob storage recover`: rebuild the monitors from the maps on the OSDs after losing them all."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

from bob.clients.ceph import Silent
from bob.clients.nomad.jobs import STOP_SECONDS
from bob.errors import Permanent, UsageError
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.storage import files, osds, record
from bob.storage.cephfs import FileSystem
from bob.storage.clients import Capabilities
from bob.storage.monitors import Managers, Monitors, addresses, hosts, monitors
from bob.storage.optional import NEEDS
from bob.storage.pools import Pools
from bob.storage.steps import Clients, Configure, Install, Ready
from bob.waiting import Deadline

REBUILD = "rebuild-monitor"  # agent task kind
MONITORS = "monitors"  # the name of the safety check


class Rebuild(Step[OperationContext]):
    """Rebuild one monitor from Bob's keys and the newest of the OSD maps that each OSD keeps."""

    name = "rebuild"
    title = "Rebuild one monitor from the OSDs"
    timeout = 3600.0

    def probe(self, context: OperationContext) -> Probe:
        try:
            monitors(context)
        except Silent:
            return needed("no monitor responds")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self._refuse_existing(context, deadline)
        view, known = context.view(), record.read(context)
        told = self._collect(context, deadline)
        node = max(told, key=lambda name: (told[name]["epoch"], name in view.servers))
        context.say(f"{node} has the newest map: epoch {told[node]['epoch']}")
        mons = addresses(view, [node])
        numbered = {
            f"osd.{key}": f"osd.{o.id}" for key, o in known.osds.items() if o.id is not None
        }
        keys = record.keys_of(context, [*files.users(()), *numbered])
        keyring = files.keyring({numbered.get(n, n): key for n, key in keys.items()}, rights=True)
        args = {"mon": {"fsid": known.fsid, "mons": mons}, "seconds": self.timeout}
        payload = json.dumps({"keyring": keyring}).encode()
        context.tasks.run(node, f"{self.name}-monitor", REBUILD, deadline, args, payload)
        record.update(context, mons=mons)
        self.wait_until_done(context, deadline, interval=1.0)

    def _refuse_existing(self, context: OperationContext, deadline: Deadline) -> None:
        there = [
            name
            for name in hosts(context.view())
            if context.tasks.run(name, f"{self.name}-survey", REBUILD, deadline)["monitor"]
        ]
        if there and MONITORS not in context.operation.accepted:
            raise Permanent(
                f"{', '.join(there)} still have a monitor store: a rebuild is the last resort",
                cure=f"Find out why they do not respond: journalctl -u 'ceph-mon@*'. If the stores "
                f"are damaged, repeat this command with --accept {MONITORS}; they are then set "
                "aside.",
            )

    def _collect(
        self, context: OperationContext, deadline: Deadline
    ) -> dict[str, Mapping[str, Any]]:
        known, names = record.read(context), hosts(context.view())
        for name in names:
            own = {key: osd for key, osd in known.disks_of(name).items() if osd.id is not None}
            keys = record.keys_of(context, [f"osd.{key}" for key in own])
            args = {
                "collect": [osds.spec(key, osd) for key, osd in own.items()],
                "seconds": self.timeout,
                "failures": context.operation.failures,
            }
            payload = json.dumps({"osds": {key: keys[f"osd.{key}"] for key in own}}).encode()
            context.tasks.start(name, self.name, REBUILD, args, payload)
        told = {name: context.tasks.wait(name, self.name, deadline) for name in names}
        if not any(each["epoch"] for each in told.values()):
            raise Permanent("no OSD is readable", cure="Install the old disks: bob disk ls")
        missing = [f"osd.{n} of {name}" for name, each in told.items() for n in each["missing"]]
        if missing and DATA_LOSS not in context.operation.accepted:
            raise Permanent(
                f"the disks of {', '.join(missing)} were not found; they may have the newest data",
                cure=f"Install them, or repeat this command with --accept {DATA_LOSS}.",
            )
        return dict(told)


class RestartServices(Once):
    """Restart the services on Ceph. An MDS that has outlived the monitors never joins new ones.

    This runs even without a rebuild, which an earlier, aborted recovery may have done.
    """

    name = "services"
    title = "Restart the daemons of shares and S3, if deployed"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        view = context.view()
        for job in sorted(NEEDS.keys() & view.services.keys()):
            for each in context.nomad.state.allocations(job):
                if each.running and view.alive(each.node_name):
                    context.nomad.rollouts.restart(each.id, wait=STOP_SECONDS)


class RestartVms(Once):
    """End the VMs that the rebuilt monitors refuse. Compute HA takes that for a crash."""

    name = "vms"
    title = "Reset the VMs that kept running without monitors"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        names = hosts(context.view())
        for name in names:
            context.tasks.start(name, self.name, REBUILD, {"end_vms": True})
        for name in names:
            if ended := context.tasks.wait(name, self.name, deadline)["vms"]:
                context.say(f"{name}: compute HA restarts {', '.join(ended)}")


class RecoverStorage(Kind):
    """Recover Ceph from the loss of all monitors. The target is `ceph`."""

    name = "recover-storage"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (record.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        known = record.of_view(view)
        if known is None or not known.founded:
            raise UsageError(
                "this cluster has no record of Ceph",
                cure="Its keys are in a backup of the cluster: bob restore FILE",
            )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        known = record.of_view(view)
        holders = {osd.node for osd in known.osds.values()} if known else set()
        if away := sorted(holders - set(hosts(view))):
            yield SafetyCheck(
                DATA_LOSS,
                f"{', '.join(away)} cannot be reached and may have the newest data",
                cure="Bring them back first.",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (
            Install(),
            Configure(),
            Rebuild(),
            Monitors(),
            Managers(),
            osds.StartOsds(stale_map=True),
            Pools(),
            Ready(),
            Capabilities(),
            Clients(),
            FileSystem(),
            RestartServices(),
            RestartVms(),
        )


KIND = RecoverStorage()
