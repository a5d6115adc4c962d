"""The OSD lifecycle: start, drain, retire, purge.

An OSD is purged only when Ceph reports that this is safe, or the operator has accepted the data
loss. Until then it is retired: stopped and `out`, with its disk untouched.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from bob.clients.ceph import Ask, Ceph, CephRefused
from bob.errors import Temporary
from bob.keys import CEPH_KEYS
from bob.operations.kind import DATA_LOSS
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.storage import db_devices, record
from bob.storage.disks import DB_PREFIX, Disk
from bob.storage.monitors import hosts
from bob.storage.planning import DISKS
from bob.storage.record import Osd, Storage
from bob.waiting import Deadline, sleep, wait_for

OSDS = "osds"  # agent task kind
TASK_SECONDS = 600.0
POLL_SECONDS = 2.0
SAFE_TO_DESTROY, OK_TO_STOP = "osd safe-to-destroy", "osd ok-to-stop"


class StartOsds(Step[OperationContext]):
    """Create and start the OSDs. New ones must come up; failed ones get one try and never block.

    Set `stale_map` after a monitor rebuild, whose map shows OSDs as `up` if they were when it was
    written.
    """

    name = "osds"
    title = "Create the OSDs"
    timeout = 900.0

    def __init__(self, *, stale_map: bool = False) -> None:
        self._stale_map = stale_map

    def probe(self, context: OperationContext) -> Probe:
        up, states = hosts(context.view()), _states(context)
        tried = context.tasks.done_by(self.name)

        def settled(key: str, osd: Osd) -> bool:
            state = states.get(key, {})
            if osd.node in tried:
                return bool(state.get("up_from"))
            return bool(state.get("up")) and not self._stale_map

        known = record.read(context).osds.items()
        missing = [osd for key, osd in known if osd.node in up and not settled(key, osd)]
        left = ", ".join(f"{osd.disk} of {osd.node}" for osd in missing[:3])
        return needed(f"{len(missing)} OSDs are not up yet: {left}") if missing else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        while lost := self._start(context, deadline):
            context.say(f"{len(lost)} disks have lost their data and become new OSDs")
            self._replace(context, lost, deadline)
        self.wait_until_done(context, deadline, interval=0.5)

    def _start(self, context: OperationContext, deadline: Deadline) -> list[str]:
        """Start the OSDs on all hosts concurrently. Return those whose disks turned out blank."""
        known, states = _numbered(context), _states(context)
        names = [name for name in hosts(context.view()) if known.disks_of(name)]
        for name in names:
            own = known.disks_of(name)
            keys = record.keys_of(context, [f"osd.{key}" for key in own])
            start = [
                spec(key, osd) | {"worked": bool(states[key]["up_from"])}
                for key, osd in own.items()
            ]
            payload = json.dumps({key: keys[f"osd.{key}"] for key in own}).encode()
            args = {"start": start, "seconds": self.timeout}
            context.tasks.start(name, self.name, OSDS, args, payload)
        told = {name: context.tasks.wait(name, self.name, deadline) for name in names}
        for name, result in told.items():
            _warn(context, name, result)
        return [key for result in told.values() for key in result["lost"]]

    def _replace(self, context: OperationContext, lost: Sequence[str], deadline: Deadline) -> None:
        """Recreate lost OSDs with new ids, so that Ceph expects no data on them."""
        osds = record.read(context).osds
        new = {str(uuid.uuid4()): osds[key].model_copy(update={"id": None}) for key in lost}
        for node in sorted({each.node for each in new.values() if each.db}):
            hdds = {key: each for key, each in new.items() if each.db and each.node == node}
            told = context.tasks.run(node, f"{self.name}-{DISKS}", DISKS, deadline)
            ssds = sorted({DB_PREFIX + each.db.disk for each in hdds.values() if each.db})
            new |= with_dbs(context, hdds, ssds, [*map(Disk.parse, told["disks"])])
        _take_out(context, [osds[key] for key in lost])

        def replaced(now: Storage) -> Storage:
            without = now.retiring(lost)
            return without.model_copy(update={"osds": {**without.osds, **new}})

        record.change(context, replaced)


def with_dbs(
    context: OperationContext,
    hdds: Mapping[str, Osd],
    wanted: Iterable[str],
    found: Sequence[Disk],
    following: Mapping[str, Osd] | None = None,
) -> dict[str, Osd]:
    """Give one host's new OSDs a DB on the `wanted` SSDs, and leave room for the `following` ones.

    The partitions of retired OSDs stay until their purge. An OSD that loses its DB is a warning.
    """
    (node,) = {each.node for each in hdds.values()}
    known = record.read(context)
    own = [each for each in (*known.osds.values(), *known.retired.values()) if each.node == node]
    plain = {key: each.model_copy(update={"db": None}) for key, each in hdds.items()}
    ssds, _ = db_devices.named(wanted, found, own)
    assigned = db_devices.assign({**plain, **(following or {})}, ssds, own)
    for key, each in hdds.items():
        if each.db and not assigned[key].db:
            context.say(f"warning: {node}: no SSD has room for the DB of {each.disk}")
    return {key: assigned[key] for key in hdds}


def _states(context: OperationContext) -> dict[str, Mapping[str, Any]]:
    """Return the entries of Ceph's OSD map by UUID."""
    return {each["uuid"]: each for each in record.ceph(context).get("osd dump")["osds"]}


def _numbered(context: OperationContext) -> Storage:
    """Register new OSDs with Ceph and return the record with all ids. Idempotent per UUID."""
    states, osds = _states(context), record.read(context).osds
    numbers = {key: states[key]["osd"] for key in osds if key in states}
    if new := [key for key in osds if key not in states]:
        keys = record.keys_of(context, [f"osd.{key}" for key in new])
        asked = [
            Ask("osd new", {"uuid": key}, json.dumps({"cephx_secret": keys[f"osd.{key}"]}))
            for key in new
        ]
        answers = record.ceph(context).ask(*asked)
        numbers |= {key: json.loads(out)["osdid"] for key, out in zip(new, answers, strict=True)}
    numbered = {key: osd.model_copy(update={"id": numbers[key]}) for key, osd in osds.items()}
    return record.update(context, osds=numbered)


def spec(key: str, osd: Osd) -> dict[str, Any]:
    """Convert an OSD to the argument format of the agent task."""
    fields = {"id", "disk", "size", "identity", *["db"] * bool(osd.db)}
    return {"uuid": key, **osd.model_dump(include=fields)}


def numbers_of(osds: Collection[Osd]) -> list[str]:
    """Return the OSD ids as strings, for Ceph commands."""
    return [str(osd.id) for osd in osds if osd.id is not None]


def agrees(ceph: Ceph, question: str, numbers: Sequence[str]) -> bool:
    """Return whether Ceph confirms `SAFE_TO_DESTROY` or `OK_TO_STOP` for these OSDs.

    With JSON output, `safe-to-destroy` succeeds either way and lists the OSDs that are safe.
    """
    try:
        (answer,) = ceph.ask(Ask(question, {"ids": list(numbers)}, manager=True))
    except CephRefused:
        return False
    if question == SAFE_TO_DESTROY:
        return set(map(int, numbers)) <= set(json.loads(answer)["safe_to_destroy"])
    return True


def await_consent(
    context: OperationContext, question: str, numbers: Sequence[str], deadline: Deadline
) -> None:
    """Wait until Ceph confirms `SAFE_TO_DESTROY` or `OK_TO_STOP` for these OSDs."""
    ceph = record.ceph(context)

    def tell() -> None:
        groups = ceph.get("status")["pgmap"]
        part = max(groups.get("misplaced_ratio", 0.0), groups.get("degraded_ratio", 0.0))
        context.say(f"backfilling to other disks, {part:.0%} to go")

    wait_for(
        lambda: agrees(ceph, question, numbers),
        what="their data backfilled to other disks",
        meanwhile=tell,
        deadline=deadline,
        interval=POLL_SECONDS,
        late=Temporary,
    )


def retire(
    context: OperationContext, keys: Collection[str], deadline: Deadline, *, drained: bool = False
) -> None:
    """Mark these OSDs `out`, stop them, and record them as retired.

    `drained` means that Ceph has just reported them safe to destroy. This is recorded because, for
    a stopped OSD, Ceph confirms it only while all placement groups are clean.
    """
    osds = {key: osd for key, osd in record.read(context).osds.items() if key in keys}
    _take_out(context, osds.values())
    _on_hosts(context, osds, ("stop",), deadline)
    record.change(context, lambda now: now.retiring(keys, drained=drained))


def purge(
    context: OperationContext, keys: Collection[str], deadline: Deadline, *, erase: bool = False
) -> bool:
    """Purge retired OSDs from Ceph. Return False and do nothing if that is not safe yet.

    Set `erase` only if the operator has named their disks in this operation.
    """
    osds = {key: osd for key, osd in record.read(context).retired.items() if key in keys}
    states = _states(context)  # look up by UUID: Ceph may have reused the id
    numbers = [str(states[key]["osd"]) for key in osds if key in states]
    safe = DATA_LOSS in context.operation.accepted or all(osd.drained for osd in osds.values())
    if numbers and not safe and not agrees(record.ceph(context), SAFE_TO_DESTROY, numbers):
        return False
    _on_hosts(context, osds, ("erase", "remove") if erase else ("remove",), deadline)
    for number in numbers:
        _forget(context, number, deadline)
    for key in osds:
        context.records.put(f"{CEPH_KEYS}osd.{key}", None)
    record.change(context, lambda now: now.purged(keys))
    return True


def _take_out(context: OperationContext, osds: Collection[Osd]) -> None:
    """Mark the OSDs `out` and zero their CRUSH weight, so that the later purge moves no data."""
    if numbers := numbers_of(osds):
        weights = (
            Ask("osd crush reweight", {"name": f"osd.{number}", "weight": 0.0}, may_fail=True)
            for number in numbers
        )
        record.ceph(context).ask(Ask("osd out", {"ids": numbers}), *weights)


def _on_hosts(
    context: OperationContext, osds: Mapping[str, Osd], verbs: Sequence[str], deadline: Deadline
) -> None:
    view = context.view()
    for node in sorted({osd.node for osd in osds.values()}):
        own = [
            spec(key, osd) for key, osd in osds.items() if osd.node == node and osd.id is not None
        ]
        if own and node in view.specs and view.alive(node):
            limit = Deadline(TASK_SECONDS, deadline.clock)
            told = context.tasks.run(
                node, f"{OSDS}-{verbs[0]}", OSDS, limit, dict.fromkeys(verbs, own)
            )
            _warn(context, node, told)


def _warn(context: OperationContext, node: str, result: Mapping[str, Any]) -> None:
    for warning in result.get("warnings", ()):
        context.say(f"warning: {node}: {warning}")


def _forget(context: OperationContext, number: str, deadline: Deadline) -> None:
    """Purge one OSD, retrying while Ceph refuses because it considers the daemon up."""
    args = {"id": int(number), "yes_i_really_mean_it": True}
    forget = Ask("osd purge-actual", args)  # plain "purge" would repeat the manager's check
    while True:
        try:
            record.ceph(context).ask(Ask("osd down", {"ids": [number]}), forget)
        except CephRefused as error:
            if deadline.passed():
                raise Temporary(error.message) from error
            sleep(POLL_SECONDS, deadline.clock)
        else:
            return
