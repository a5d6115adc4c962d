"""Issue new certificates for every agent, signed by the cluster's existing CAs.

A node that is down keeps its old ones. This is recorded, and the robot renews them when the node
returns: with expired certificates its agents could reach no server, and its VMs would be killed.

bob/secret/rotation/certificates    id of the operation that deleted the old certificates
bob/certificates                    {"until": Unix time of the earliest expiry}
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
NODES = "nodes"  # the parameter that lists nodes that missed a rotation and are back


def _is_marked(context: OperationContext, key: str) -> bool:
    """Return whether `key` holds this operation's id."""
    entry = context.consul.kv.get(key)
    return entry is not None and entry.value.decode() == context.operation.id


class Forget(Step[OperationContext]):
    """Delete the stored certificates to force a reissue. Agents keep theirs until the rollout."""

    name = "forget"
    title = "Issue a new certificate for every agent"

    def probe(self, context: OperationContext) -> Probe:
        return DONE if _is_marked(context, MARK) else needed("the old ones are still stored")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.delete_tree(CERTIFICATES)
        context.records.put(MARK, context.operation.id)


class Bring(RollOut):
    """Roll out the certificates, treating a client that fails to install them as down.

    Otherwise one client would block the rest, and the robot would retry every hour, restarting the
    agents on all other nodes.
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
    """Roll out certificates only to the nodes that missed the last rotation."""

    title = "Install them on the nodes that were down"

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        late = context.request.params[NODES]
        return [name for name in super().nodes(context, view) if name in late]


class NoteAbsent(Step[OperationContext]):
    """Record which nodes missed the rollout, so that they get their certificates later."""

    name = "absent"
    title = "Record which nodes were down and have old certificates"

    def probe(self, context: OperationContext) -> Probe:
        wrong = _to_note(context)
        return needed(f"it is not recorded for {', '.join(wrong)}") if wrong else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, until in _to_note(context).items():
            context.records.change_node(name, certificates_until=until)


class NoteEnd(Step[OperationContext]):
    """Record the earliest expiry, so the robot can renew in time without parsing certificates."""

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
    """Reissue the HTTPS certificate and reload the load balancer. An operator's own one stays."""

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
    """Record the earliest certificate expiry, from the leader."""
    remember_end(context.records, context.consul)


def remember_end(records: ClusterRecords, consul: Consul) -> None:
    """Record the earliest certificate expiry in Consul KV."""
    records.put(CERTIFICATES_KEY, json.dumps({"until": earliest_end(consul)}))


def earliest_end(consul: Consul) -> float:
    """Return the earliest expiry of the stored certificates (Unix time), or 0 if none exist."""
    ends = [
        end_of(pair["certificate"].encode()).timestamp()
        for entry in consul.kv.list(CERTIFICATES)
        for pair in entry.json().values()
    ]
    return min(ends, default=0.0)


def _to_note(context: OperationContext) -> dict[str, float | None]:
    """Return the new `NodeSpec.certificates_until` of each node whose record needs updating."""
    view = context.view()
    names = [name for name in context.request.params.get(NODES, view.specs) if name in view.specs]
    late = RollOut().waiting(context, names)
    old_end = view.certificates_until or view.now  # `NoteEnd` has not updated it yet
    return {
        name: old_end if name in late else None
        for name in names
        if (name in late) != (view.specs[name].certificates_until is not None)
    }
