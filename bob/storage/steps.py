"""The steps that deploy Ceph, or converge an existing deployment to the desired state."""

from __future__ import annotations

import time
from abc import abstractmethod
from collections.abc import Mapping
from typing import Any

from bob.clients.ceph import Silent
from bob.errors import Temporary
from bob.keys import STORAGE_REPORT_KEY
from bob.operations.record import ROBOT
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.policies import node_policy
from bob.state.node_material import encode_files
from bob.storage import files, optional, record
from bob.storage.cephfs import FileSystem
from bob.storage.clients import Capabilities as Capabilities
from bob.storage.clients import Clients as Clients
from bob.storage.judging import judge
from bob.storage.monitors import LOOK_SECONDS, Managers, Monitors, addresses, hosts
from bob.storage.osds import StartOsds
from bob.storage.planning import PlanDisks, WipeDisks
from bob.storage.pools import DataPools, Pools, RaiseMinSize
from bob.storage.sensing import look
from bob.storage.trash import PurgeSchedule
from bob.waiting import Deadline, sleep

CONFIGURE, PACKAGES = "configure", "packages"  # agent task kinds
NAMES = (
    "ceph-mon",
    "ceph-mgr",
    "ceph-osd",
    "ceph-common",
    "python3-rbd",
    "qemu-block-extra",
    "qemu-utils",
)
# Units that come with the packages. The first fails at every boot; the second reports a power cut
# as a crash for two weeks.
MASKED = ("nvmf-autoconnect.service", "ceph-crash.service")
INSTALL_SECONDS = 3600.0


class OnEveryHost(Step[OperationContext]):
    """Base class for a step that runs a task on each Ceph host and tracks progress by the tasks."""

    task: str
    timeout = 600.0

    @abstractmethod
    def work(self, context: OperationContext, node: str) -> tuple[dict[str, Any], bytes | None]:
        """Return the arguments and payload of one host's task."""

    def probe(self, context: OperationContext) -> Probe:
        done = context.tasks.done_by(self.name)
        left = [name for name in hosts(context.view()) if name not in done]
        return needed(f"{', '.join(left)} not yet") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        names = hosts(context.view())
        for name in names:
            args, payload = self.work(context, name)
            context.tasks.start(name, self.name, self.task, args, payload)
        for name in names:
            context.tasks.wait(name, self.name, deadline)


class Install(OnEveryHost):
    """Install Ceph's packages on every host, as even hosts without OSDs need them for their VMs."""

    name = "packages"
    title = "Install Ceph on the hosts"
    task = PACKAGES
    timeout = INSTALL_SECONDS

    def work(self, context: OperationContext, node: str) -> tuple[dict[str, Any], bytes | None]:
        known = record.read(context)
        more = optional.of(known).values()
        names = [*NAMES, *(name for each in more for name in each.packages)]
        masked = [*MASKED, *(unit for each in more for unit in each.masked)]
        return {"names": names, "mask": masked, "seconds": INSTALL_SECONDS}, None


class Configure(OnEveryHost):
    """Write Ceph's configuration without restarts. Running daemons get updates from monitors."""

    name = "configure"
    title = "Write Ceph's configuration"
    task = CONFIGURE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Update the nodes' Consul policies, then write the files.

        A policy from an older Bob may not yet allow the node to report these daemons.
        """
        for name in hosts(context.view()):
            context.consul.acl.ensure_policy(node_policy(name))
        view = context.view()  # read first: a host may be promoted while the tasks run
        super().apply(context, deadline)
        record.update(context, keyed=tuple(sorted({*view.servers} & {*hosts(view)})))
        if set(record.read(context).hosts) <= set(hosts(context.view())):
            record.update(context, version=record.VERSION)

    def work(self, context: OperationContext, node: str) -> tuple[dict[str, Any], bytes | None]:
        view, known = context.view(), record.read(context)
        keys = record.keys_of(context, files.KEYRINGS) if node in view.servers else {}
        coming = known.model_copy(update={"mons": addresses(view, view.servers)})
        return {}, encode_files(files.files_of(coming, view.cluster, node, keys))


class Ready(Step[OperationContext]):
    """Wait until all data is available. Backfill takes hours, so it is reported but not awaited."""

    name = "ready"
    title = "Wait until all placement groups are active"
    timeout = 600.0

    def probe(self, context: OperationContext) -> Probe:
        if lack := self._lack(context):
            return needed(lack)
        known, up = record.read(context), hosts(context.view())
        joined = all(name in known.hosts and known.hosts[name].joined for name in up)
        return DONE if known.ready and joined else needed("they have only just become active")

    def _lack(self, context: OperationContext) -> str:
        known, up = record.read(context), hosts(context.view())
        whole = all(osd.node in up for osd in known.osds.values())
        if not whole and context.operation.requested_by == ROBOT:
            return ""  # waiting would block the operator, who may have to repair this
        try:
            status = record.ceph(context).get("status")
        except Silent as error:
            return error.message
        return lacking(status, new=whole and not known.ready)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self._await(context, deadline)
        up = hosts(context.view())
        known = record.change(context, lambda now: now.joined_by(up))
        seen = look(record.ceph(context), known, time.time())
        context.records.put(STORAGE_REPORT_KEY, seen.dump())
        if repairs := judge(seen, known, seen.at).repairs:
            context.say(f"{repairs}: bob storage status")

    def _await(self, context: OperationContext, deadline: Deadline) -> None:
        said = ""
        while lack := self._lack(context):
            if deadline.passed():
                raise Temporary(f"not ready: {lack}", delay=5.0)
            if lack != said:
                said = lack
                context.say(said)
            sleep(LOOK_SECONDS, deadline.clock)


def lacking(status: Mapping[str, Any], *, new: bool = False) -> str:
    """Return why Ceph is not ready, or "" if it is.

    A `new` cluster has nothing to backfill, so its placement groups must also be clean.
    """
    groups, wanted = status["pgmap"], {"active", "clean"} if new else {"active"}
    ready = sum(
        each["count"]
        for each in groups["pgs_by_state"]
        if wanted <= set(each["state_name"].split("+"))
    )
    if ready < groups["num_pgs"] or not groups["num_pgs"]:
        return f"{ready} of {groups['num_pgs']} placement groups are ready"
    return ""


def choosing(*, wipe: bool) -> tuple[Step[OperationContext], ...]:
    """Return the steps that precede `DEPLOYING`. Set `wipe` if the request names disks to erase."""
    return (PlanDisks(), WipeDisks()) if wipe else (PlanDisks(),)


DEPLOYING: tuple[Step[OperationContext], ...] = (
    Install(),
    Configure(),
    Monitors(),
    Managers(),
    StartOsds(),
    Pools(),
    Ready(),
    RaiseMinSize(),
    Capabilities(),
    Clients(),
    DataPools(),
    FileSystem(),
    PurgeSchedule(),
)
