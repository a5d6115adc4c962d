"""Inject, clear and list a sandbox's faults."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from bob import logs
from bob.errors import BobError, UsageError
from bob.sandbox.faults import store, switch
from bob.sandbox.faults.base import Fault
from bob.sandbox.faults.store import Record
from bob.sandbox.record import Sandbox


def inject(sandbox: Sandbox, fault: Fault) -> Record | None:
    """Inject a fault; return its record, or None if it is over immediately (such as power on).

    The fault is recorded before it is applied, so a crash in between cannot hide it. A failed
    attempt is rolled back, and stays recorded only if the rollback fails too.
    """
    with store.locked(sandbox):
        fault.check(sandbox)
        record = Record.of(fault)
        others = [old for old in store.read(sandbox) if old.id != fault.id]
        store.write(sandbox, [*others, record])
        try:
            fault.apply(sandbox)
        except Exception:
            fault.undo(sandbox)
            store.write(sandbox, others)
            raise
        _settle_carriers(sandbox, [*others, record])
        if fault.over(sandbox):
            store.write(sandbox, others)
            return None
        return record


def clear(sandbox: Sandbox, ids: Collection[str] | None = None) -> list[str]:
    """Clear the faults with these ids (default: all), newest first; return the cleared ids.

    A newer fault may block clearing an older one: a hung BMC cannot power a host on. Every fault is
    tried before the first error is raised. An unknown id raises `UsageError` and clears nothing.
    """
    with store.locked(sandbox):
        records = store.read(sandbox)
        if unknown := set(ids or ()) - {record.id for record in records}:
            raise _no_such_fault(sorted(unknown), records)
        done: list[str] = []
        errors: list[BobError] = []
        for record in reversed(records):
            if ids is not None and record.id not in ids:
                continue
            try:
                record.fault().undo(sandbox)
            except BobError as error:
                logs.get().error("fault not cleared", fault=record.id, error=str(error))
                errors.append(error)
                continue
            left = [other for other in store.read(sandbox) if other.id != record.id]
            _settle_carriers(sandbox, left)
            store.write(sandbox, left)
            done.append(record.id)
        if errors:
            raise errors[0]
        return done


def in_force(sandbox: Sandbox) -> list[Record]:
    """List the active faults, oldest first.

    A fault that ended by itself is omitted but stays recorded, so clearing it is not an error.
    """
    return [record for record in store.read(sandbox) if not record.fault().over(sandbox)]


def _settle_carriers(sandbox: Sandbox, records: Sequence[Record]) -> None:
    """Keep each port down while any fault requires it, so that faults cannot undo each other."""
    switch.set_carriers(
        sandbox, off={port for record in records for port in record.fault().dark_ports(sandbox)}
    )


def _no_such_fault(unknown: list[str], records: list[Record]) -> UsageError:
    known = ", ".join(record.id for record in records)
    return UsageError(
        f"no fault {', '.join(unknown)} is active",
        cure=f"Active: {known}." if known else "No fault is active.",
    )
