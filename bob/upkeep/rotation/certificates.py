"""New certificates for every agent, signed by the authorities that the cluster has.

A node that is away keeps what it had. That is noted, and the robot brings it new ones when it is
back: with certificates that have ended its agents reach no server, and its VMs would be killed.

bob/secret/rotation/certificates    the operation that let the old ones be forgotten
bob/certificates                    {"until": Unix time at which the first one ends}
"""

from __future__ import annotations

import json

from bob.clients.consul import Consul
from bob.errors import DeadlinePassed, Permanent, Temporary
from bob.keys import CERTIFICATES, CERTIFICATES_KEY, ROTATIONS
from bob.operations.step import DONE, LeaderContext, OperationContext, Probe, Step, needed
from bob.operations.tasks import TaskState
from bob.provision.certificates import end_of
from bob.services.catalogue import own_catalogue
from bob.services.specs import read_spec
from bob.services.tls.endpoint import HAPROXY
from bob.services.tls.issuing import provide_certificates
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView
from bob.upkeep.rotation.roll_out import RollOut
from bob.waiting import Deadline

MARK = f"{ROTATIONS}certificates"
HTTPS_MARK = f"{ROTATIONS}https"
NODES = "nodes"  # the parameter that names nodes which were away and are back


def _is_marked(context: OperationContext, key: str) -> bool:
    """Whether this operation has written its id there."""
    entry = context.consul.kv.get(key)
    return entry is not None and entry.value.decode() == context.operation.id


class Forget(Step[OperationContext]):
    """What is not kept is issued anew; the agents go on with what they have until then."""

    name = "forget"
    title = "Issue a new certificate for every agent"

    def probe(self, context: OperationContext) -> Probe:
        return DONE if _is_marked(context, MARK) else needed("the old ones are still stored")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.delete_tree(CERTIFICATES)
        context.records.put(MARK, context.operation.id)


class Bring(RollOut):
    """A client that cannot take them counts as away: it keeps nobody else from new ones.

    Else the robot would begin anew every hour, and restart the agents of all the others.
    """

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        tasks = context.tasks.of_step(self.task)
        failed = {node for node, task in tasks.items() if task.state is TaskState.FAILED}
        given_up = failed.intersection(view.clients)
        return [name for name in super().nodes(context, view) if name not in given_up]

    def await_client(self, context: OperationContext, name: str, deadline: Deadline) -> None:
        try:
            super().await_client(context, name, deadline)
        except (DeadlinePassed, Temporary, Permanent) as error:
            context.tasks.give_up(name, self.task)
            context.say(f"{name} gets new certificates later: {error}")


class BringLater(RollOut):
    """The others have new ones and are left alone."""

    title = "Install them on the nodes that were down"

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        late = context.request.params[NODES]
        return [name for name in super().nodes(context, view) if name in late]


class NoteAbsent(Step[OperationContext]):
    """Whoever was not served is served later."""

    name = "absent"
    title = "Record which nodes were down and have old certificates"

    def probe(self, context: OperationContext) -> Probe:
        wrong = _to_note(context)
        return needed(f"it is not recorded for {', '.join(wrong)}") if wrong else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, until in _to_note(context).items():
            context.records.change_node(name, certificates_until=until)


class NoteEnd(Step[OperationContext]):
    """So that the next rotation is requested in time, without reading every certificate."""

    name = "note"
    title = "Record when the certificates expire"

    def probe(self, context: OperationContext) -> Probe:
        entry = context.consul.kv.get(CERTIFICATES_KEY)
        found = earliest_end(context.consul)
        return (
            DONE
            if entry and entry.json()["until"] == found
            else needed("the recorded time differs")
        )

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        note_end(context)


class RenewHttps(Step[OperationContext]):
    """The load balancer reloads with it; an operator's own certificate stays in use."""

    name = "https"
    title = "Issue a new HTTPS certificate"

    def probe(self, context: OperationContext) -> Probe:
        marked = _is_marked(context, HTTPS_MARK)
        return DONE if marked or not read_spec(context.consul, HAPROXY) else needed("it is old")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        provide_certificates(context, own_catalogue().service(HAPROXY), rotate=True)
        context.records.put(HTTPS_MARK, context.operation.id)


STEPS = (Forget(), Bring(), NoteAbsent(), NoteEnd(), RenewHttps())
LATER = (BringLater(), NoteAbsent(), NoteEnd())


def note_end(context: LeaderContext) -> None:
    """Write down when the first certificate ends."""
    remember_end(context.records, context.consul)


def remember_end(records: ClusterRecords, consul: Consul) -> None:
    """See `note_end`."""
    records.put(CERTIFICATES_KEY, json.dumps({"until": earliest_end(consul)}))


def earliest_end(consul: Consul) -> float:
    """When the first of all certificates ends, in Unix time; 0 when none is kept."""
    ends = [
        end_of(pair["certificate"].encode()).timestamp()
        for entry in consul.kv.list(CERTIFICATES)
        for pair in entry.json().values()
    ]
    return min(ends, default=0.0)


def _to_note(context: OperationContext) -> dict[str, float | None]:
    """`NodeSpec.certificates_until` of the nodes of which something else is noted."""
    view = context.view()
    names = [name for name in context.request.params.get(NODES, view.specs) if name in view.specs]
    late = RollOut().waiting(context, names)
    old_end = view.certificates_until or view.now  # `NoteEnd` comes later
    return {
        name: old_end if name in late else None
        for name in names
        if (name in late) != (view.specs[name].certificates_until is not None)
    }
