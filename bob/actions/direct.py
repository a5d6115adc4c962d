"""The web console's locks and audit records, for commands that call OpenStack themselves.

A member's command has neither, because members cannot reach Consul.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import Any

from bob.actions import audit
from bob.actions.model import command
from bob.actions.on_project import InProject
from bob.actions.vms import OnVm, new_vm_scope, vm_scope
from bob.errors import ScopeHeld
from bob.operations.record import new_id, requester
from bob.operations.scope_lock import ScopeLock, scope_lock
from bob.vms import machines, naming
from bob.vms.session import Session
from bob.waiting import Deadline, sleep

WAIT_SECONDS = 300.0  # parallel commands on one VM take turns
POLL_SECONDS = 1.0


def entry(title: str, line: str, project: str = "", vm: str = "") -> audit.Entry:
    """Build an audit record in the operator's name."""
    return audit.Entry(new_id(), requester(), title, line, project, vm)


def logged(
    session: Session, title: str, line: str, server: Any = None
) -> AbstractContextManager[None]:
    """Record an action that needs no lock."""
    if session.context is None:
        return nullcontext()
    record = entry(title, line, server.project_id, server.id) if server else entry(title, line)
    return audit.recording(session.context.management(), record)


@contextmanager
def changing(
    session: Session, servers: Sequence[Any], kind: type[OnVm], **fields: Any
) -> Iterator[list[Any]]:
    """Lock VMs and record an action on each. Yield the VMs, read again if there was a wait.

    Raises `ScopeHeld` if one stays locked; nothing is recorded then.
    """
    if session.context is None:
        yield list(servers)
        return
    consul, records = session.context.management(), []
    for each in sorted(servers, key=lambda server: server.id):  # one order, so no deadlock
        action = kind.model_construct(vm=each.id, **fields)
        handle = each.name if naming.NAME.fullmatch(each.name) else each.id
        project = action.visible_to(each.project_id)
        records.append(entry(action.title(each.name), action.line(handle), project, each.id))
    with scope_lock(consul) as lock, ExitStack() as stack:
        waits = [_wait_for_lock(session, lock, vm_scope(e.vm), e.id) for e in records]
        for record in records:
            stack.enter_context(audit.recording(consul, record))
        yield [session.cloud.compute.get_server(e.id) if any(waits) else e for e in servers]


@contextmanager
def on_project(session: Session, action: InProject, project: str) -> Iterator[None]:
    """Lock the network services of the project of this name, and record an action on them."""
    if session.context is None:
        yield
        return
    consul = session.context.management()
    record = entry(action.title(), action.line(project), action.project)
    with scope_lock(consul) as lock:
        _wait_for_lock(session, lock, action.scope, record.id)
        with audit.recording(consul, record):
            yield


def _wait_for_lock(session: Session, lock: ScopeLock, scope: str, holder: str) -> bool:
    """Lock a scope, and return whether that needed a wait."""
    deadline, waited = Deadline(WAIT_SECONDS), False
    while True:
        try:
            lock.take(scope, holder)
            return waited
        except ScopeHeld as error:
            if deadline.passed():
                raise
            session.say(f"waiting: {error}")
        waited = True
        sleep(POLL_SECONDS)


@contextmanager
def launching(
    session: Session, name: str, count: int, options: Mapping[str, object]
) -> Iterator[tuple[str, ...]]:
    """Lock and yield the names of new VMs, and record their launch.

    A name that another launch has locked counts as taken.
    """
    if session.context is None:
        yield session.free_names(name, count)
        return
    consul, holder = session.context.management(), new_id()
    taken = {each.name for each in machines.servers(session.cloud, details=False)}
    with scope_lock(consul) as lock:
        deadline = Deadline(WAIT_SECONDS)
        while True:
            names = naming.free_names(name, count, taken)
            try:
                for each in names:
                    lock.take(new_vm_scope(each), holder)
                break
            except ScopeHeld:
                if deadline.passed():
                    raise
                taken.add(each)
        line = command("launch", name, **options, count=count if count > 1 else None)
        with logged(session, f"Launch {', '.join(names)}", line):
            yield names
