"""The leader's side of backing up and restoring disks that are files on a host."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any

from bob.backups import claims, nbd_diffs, packages, steps
from bob.backups.catalog import Part
from bob.backups.debian import PACKAGES
from bob.backups.processes import Command
from bob.backups.store import Store
from bob.clients.openstack import Json
from bob.errors import BobError, DeadlinePassed, Temporary
from bob.operations.record import new_id
from bob.operations.step import OperationContext
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.storage import tiers
from bob.waiting import Deadline
from inventory import NetworkName

TASK, SECONDS = "local-disk", 600.0


def name_of(source: str) -> str:
    """Return Nova's file name for a part like vms/ID_disk.eph0."""
    return source.rpartition("_")[2]


@contextmanager
def exported(
    context: OperationContext, host: str, vm: str, name: str, *, running: bool
) -> Iterator[tuple[Command, int]]:
    """Yield a command that prints a disk as a diff, and the disk's size."""
    with _transfer(context, host, "export", vm=vm, name=name, running=running) as (command, told):
        yield command, told["size"]


def release(context: OperationContext, host: str, vm: str) -> None:
    """Stop a VM's backup job. An unreachable host stops the job itself later."""
    with suppress(Temporary, DeadlinePassed), _alone(context, host):
        _ask(context, host, "release", vm=vm)


def stage(context: OperationContext, store: Store, part: Part, host: str, staged: str) -> None:
    """Restore a disk to the file `staged` on a host, unless that file is already complete."""
    sizes = {"size": part.size, "stored": part.stored}
    with _transfer(context, host, "receive", staged=staged, **sizes) as (command, told):
        if not told["complete"]:
            store.replay(part, command, lambda: None)
            _ask(context, host, "close", staged=staged)


def swap(context: OperationContext, part: Part, host: str, vm: str, staged: str) -> None:
    """Replace a disk of a stopped VM with a staged one."""
    _ask(context, host, "swap", vm=vm, name=name_of(part.source), staged=staged, size=part.size)


def discard(context: OperationContext, host: str, prefix: str) -> None:
    """Delete the staged disks whose names start with `prefix`, unless the host is down."""
    if context.view().alive(host):
        _ask(context, host, "discard", staged=prefix)


def _ask(context: OperationContext, host: str, action: str, **args: Any) -> Json:
    return steps.on_host(context, host, TASK, SECONDS, action=action, **args, **_place(context))


def _place(context: OperationContext) -> dict[str, str]:
    """Stage disks beside the VMs' own, unless they are only for browsing."""
    primary = tiers.read(context.consul).primary
    return {"nas": primary} if primary and "files" not in context.request.params else {}


def _alone(context: OperationContext, host: str) -> AbstractContextManager[None]:
    return claims.hold(("transfer", host), context.clock, f"{host} is transferring another disk")


@contextmanager
def _transfer(
    context: OperationContext, host: str, action: str, **args: Any
) -> Iterator[tuple[Command, Json]]:
    """Have a host serve a disk over NBD; yield the client command and the host's response.

    A host serves one disk at a time, and each transfer has its own pre-shared key.
    """
    if not Path(PACKAGES, "nbd.py").exists():
        steps.install(context, *packages.LOCAL_DISKS)
    address = context.records.cluster().addresses(NetworkName.MGMT)[host]
    key = f"{nbd_diffs.USER}:{secrets.token_hex(32)}\n"
    verb = "export" if action == "export" else "import"
    command = Command(
        (str(BIN_DIR / BOB_UNIT), "--part", nbd_diffs.__name__, verb, str(address)),
        _explain,
        {"PATH": os.environ["PATH"], nbd_diffs.KEY: key},
    )
    args |= {"action": action, "address": str(address), "seconds": SECONDS, "nonce": new_id()}
    args |= _place(context)
    with _alone(context, host):
        limit = Deadline(SECONDS, context.clock)
        told = context.tasks.run(host, "transfer", TASK, limit, args, key.encode())
        try:
            yield command, told
        finally:
            with suppress(Temporary, DeadlinePassed):
                _ask(context, host, "close")


def _explain(errors: str) -> BobError:
    return Temporary(f"the transfer of a local disk failed: {errors.strip().splitlines()[-1]}")
