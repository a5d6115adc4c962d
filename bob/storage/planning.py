"""The steps that choose the disks for new OSDs, and erase those that the operator has named."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import asdict

from bob.errors import Permanent
from bob.machine.blockdev import Target
from bob.operations.record import ROBOT
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.storage import db_devices, disks, optional, placement, record
from bob.storage.disks import Disk
from bob.storage.monitors import addresses, hosts
from bob.storage.record import Host, Osd, Storage
from bob.waiting import Deadline

DISKS, ERASE = "disks", "erase"  # agent task kinds
SAME_DISKS = "same_disks"  # a request parameter: add no disk, even if one is listed and empty
WIPE, SERVICES = "wipe", "prepare"


class PlanDisks(Step[OperationContext]):
    """Scan the disks of all hosts and record the planned OSDs, before any host is changed."""

    name = "disks"
    title = "Scan the disks of every host and choose the empty ones"

    def probe(self, context: OperationContext) -> Probe:
        found = context.view().storage.get(record.NAME, {})
        return (
            DONE
            if found.get("planned") == context.operation.id
            else needed("they have not been scanned")
        )

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        view = context.view()
        names = hosts(view)
        wipe = {n: [d.alias for d in named] for n, named in _named(context, deadline).items()}
        args = {"failures": context.operation.failures}
        for name in names:
            context.tasks.start(name, self.name, DISKS, args)
        told = {name: context.tasks.wait(name, self.name, deadline) for name in names}
        found = {name: [Disk.parse(disk) for disk in one["disks"]] for name, one in told.items()}
        wanted = {
            name: view.cluster.node(name).disks or ([disks.EMULATED] if one["emulated"] else [])
            for name, one in told.items()
        }
        if context.request.params.get(SAME_DISKS):
            wanted = {name: [] for name in wanted}
        services = context.request.params.get(SERVICES, ())
        known = optional.adding(record.find(context) or Storage(), services)
        osds, refused = plan(known, found, wanted, wipe)
        reasons = "; ".join(f"{name}: {why}" for name, each in refused.items() for why in each)
        if reasons and context.operation.requested_by == ROBOT:
            context.say(reasons)  # not fatal: the robot is deploying for another reason
        elif reasons:
            raise Permanent(
                reasons,
                cure="List other disks in the inventory (bob apply). To erase a disk whose data is "
                "not needed: bob deploy ceph --wipe HOST:DISK",
            )
        is_single = known.copies < placement.COPIES or (len(view.specs) == 1 and not known.founded)
        if not known.ready:  # a running Ceph with too few hosts must still move its monitors
            _refuse_few({osd.node for osd in osds.values()}, 1 if is_single else placement.COPIES)
        reports = {
            name: known.hosts.get(name, Host()).model_copy(
                update={key: one[key] for key in ("memory", "emulated", "aes") if key in one}
                | {"refused": refused[name]}
            )
            for name, one in told.items()
        }
        record.update(
            context,
            planned=context.operation.id,
            mons=known.mons if known.founded else addresses(view, view.servers),
            hosts={**known.hosts, **reports},
            osds=osds,
            services=known.services,
            pools=known.pools,
            **({"copies": 1, "min_copies": 1} if is_single and not known.founded else {}),
        )


def plan(
    known: Storage,
    found: Mapping[str, Sequence[Disk]],
    wanted: Mapping[str, Sequence[str]],
    wipe: Mapping[str, Sequence[str]],
) -> tuple[dict[str, Osd], dict[str, tuple[str, ...]]]:
    """Return all OSDs by UUID, with stable disk names, and each host's rejected disks. No I/O."""
    found = disks.mark_shared(found)
    osds = {key: _renamed(key, osd, found.get(osd.node, ())) for key, osd in known.osds.items()}
    users = {
        disk.wwid: osd.node
        for key, osd in osds.items()
        if (disk := disks.locate(key, osd, found.get(osd.node, ())))
    }
    refused = {}
    for name, seen in found.items():
        own = {key: osd for key, osd in osds.items() if osd.node == name}
        elsewhere = {wwid for wwid, user in users.items() if user != name}
        choice = disks.choose(wanted[name], seen, own, wipe.get(name, ()), elsewhere)
        every = [*own.values(), *(each for each in known.retired.values() if each.node == name)]
        ssds, unusable = db_devices.named(wanted[name], seen, every, wipe.get(name, ()))
        refused[name], hdds = (*choice.refused, *unusable), dict[str, Osd]()
        for disk, word in choice.disks.items():
            if not (disk.rotational and unusable):  # it could not get its DB later
                (hdds if disk.rotational else osds)[str(uuid.uuid4())] = osd_on(name, disk, word)
                users[disk.wwid] = name
        osds |= db_devices.assign(hdds, ssds, every)
    return osds, refused


def osd_on(node: str, disk: Disk, inventory_name: str = "") -> Osd:
    """Build the record of a new OSD on `disk`."""
    return Osd(
        node=node,
        disk=disk.alias,
        size=disk.size,
        identity=disk.identity,
        inventory_name=inventory_name,
    )


def _renamed(key: str, osd: Osd, found: Sequence[Disk]) -> Osd:
    """Return the OSD with the current name of the disk that carries its label."""
    disk = next((disk for disk in found if disk.osd == key), None)
    if disk is None:
        return osd
    named = osd.inventory_name or (osd.disk if osd.disk != disk.alias else "")
    return osd_on(osd.node, disk, named).model_copy(update={"id": osd.id, "db": osd.db})


def _refuse_few(names: set[str], fewest: int) -> None:
    if len(names) < fewest:
        there = f"only {', '.join(sorted(names))} {'has' if len(names) == 1 else 'have'} one"
        raise Permanent(
            f"{fewest} hosts need an empty disk, {there if names else 'none has one'}"
            if fewest > 1
            else "the host has no empty disk",
            cure="List disks in the inventory (disks: [empty]), then: bob apply; bob deploy ceph",
        )


class WipeDisks(Step[OperationContext]):
    """Erase the `--wipe` disks. The consent covers only these disks, and only this operation."""

    name = "wipe"
    title = "Erase the disks given with --wipe"

    def probe(self, context: OperationContext) -> Probe:
        done = context.tasks.done_by(self.name)
        left = sorted(set(context.request.params.get(WIPE, {})) - done)
        return needed(f"not yet on {', '.join(left)}") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        in_use = record.read(context).osds
        for node, named in _named(context, deadline).items():
            targets = [
                asdict(Target(disk.alias, disk.identity, fingerprint=disk.fingerprint))
                for disk in named
                if disk.osd not in in_use
            ]
            context.tasks.run(node, self.name, ERASE, deadline, {"disks": targets})


def _named(context: OperationContext, deadline: Deadline) -> dict[str, list[Disk]]:
    """Resolve the `--wipe` names to disks, by host.

    The scan task runs only once, so a retry after a reboot refers to the same disks. Raises
    `Permanent` for a disk that must not be erased.
    """
    named: dict[str, list[Disk]] = {}
    retired = known.retired if (known := record.find(context)) else {}
    for node, words in context.request.params.get(WIPE, {}).items():
        told = context.tasks.run(node, f"{WIPE}-survey", DISKS, deadline)
        found = [Disk.parse(disk) for disk in told["disks"]]
        for word in words:
            disk = next((disk for disk in found if disk.called(word)), None)
            if disk is None or disks.is_file(disk.path):
                raise Permanent(f"{node}: {word} does not exist", cure=f"bob disk ls {node}")
            own = (*known.osds.values(), *retired.values()) if known else ()
            if disk.state == disks.DB and any(
                e.node == node and e.id is not None and db_devices.is_on(e.db, disk) for e in own
            ):
                cure = f"bob disk replace {node}:{word}"
                raise Permanent(f"{node}: {word} holds the DBs of OSDs", cure=cure)
            if disk.osd in retired:
                raise Permanent(
                    f"{node}: {word} holds osd.{retired[disk.osd].id}, whose data is not fully "
                    "replicated yet",
                    cure="Wait for the recovery, or: bob storage purge --accept data-loss",
                )
            named.setdefault(node, []).append(disk)
    return named
