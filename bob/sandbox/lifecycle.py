"""Brings sandboxes up and down. Both are idempotent and safe to interrupt."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from bob import logs, paths
from bob.errors import DeadlinePassed, Permanent, UsageError
from bob.images.store import Layer
from bob.machine.caching import Say
from bob.paths import exclusive
from bob.sandbox import (
    bmc,
    cluster_file,
    disks,
    docker_layers,
    image,
    mirror,
    nameserver,
    network,
    preload,
    readiness,
    registry,
    requirements,
    simulator,
    teardown,
)
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.equipment import Equipment
from bob.sandbox.layout import SLOTS, Layout, NodeLayout, check_name
from bob.sandbox.record import Sandbox, all_records, read

LOCK_SECONDS = 60.0
READY_SECONDS = 120.0
LINES_KEPT = 60
SLOTS_LOCK = ".slots.lock"


def up(name: str, nodes: int | None, say: Say, equipment: Equipment | None = None) -> Sandbox:
    """Create a sandbox or complete an existing one, and wait until its hosts are ready.

    `nodes` is the host count: None keeps the current count (three for a new sandbox), and a higher
    count adds hosts. Powered-off hosts stay off. `equipment` applies to a new sandbox; None keeps
    an existing one's. On failure or interrupt, whatever this call created is rolled back.

    Raises `PreflightRefused`, `UsageError`, `ScopeHeld` or `DeadlinePassed`.
    """
    check_name(name)
    requirements.check()
    if equipment:
        equipment.check()
    known = _existing(name)
    parts = _parts(known.equipment if known else equipment or Equipment(), say)
    with locked(name):
        before = _existing(name)
        try:
            sandbox = _record(name, nodes, equipment, before)
            _make(sandbox, before, parts, say)
        except BaseException as error:
            with teardown.uninterrupted():
                made = _existing(name)  # re-read: an interrupt may arrive right after the save
                if made and isinstance(error, DeadlinePassed):
                    _keep_last_words(made)
                    error.cure = "Read the log: it has the last lines of each host and its BMC."
                if made and made != before:
                    say("cleaning up")
                    teardown.undo(made, before)
            if isinstance(error, OSError):
                raise Permanent(
                    f"cannot create the sandbox: {error}",
                    cure=f"Check that {paths.sandbox_dir()} is writable and has free space.",
                ) from error
            raise
    return sandbox


def down(name: str, say: Say) -> bool:
    """Remove a sandbox, including leftovers from a crash. Return False if nothing existed."""
    check_name(name)
    requirements.check_root()
    with locked(name), teardown.uninterrupted():
        sandbox = _existing(name)
        if sandbox is None and not network.namespaces(name):
            return False
        say(f"removing sandbox {name}")
        teardown.remove(name, sandbox)
        _lock_file(name).unlink()  # unlink while holding the lock; see `exclusive`
    return True


def reinstall(sandbox: Sandbox, node: NodeLayout, say: Say) -> None:
    """Erase a host's system disk and boot it as a fresh installation.

    The host gets new SSH host keys, and known_hosts is updated.
    """
    requirements.check()
    with locked(sandbox.name):
        say(f"reinstalling {node.name}")
        parts = _parts(sandbox.equipment, say)
        teardown.end_hosts([node], sandbox.hierarchies)
        disks.erase(node)
        disks.prepare(sandbox, node, parts.root, parts.layers)
        disks.write_known_hosts(sandbox.layout)
        _start([node], sandbox, parts.sim)
        readiness.wait_until_ready([node], READY_SECONDS, docker=not sandbox.equipment.bare)


def _existing(name: str) -> Sandbox | None:
    return read(paths.sandbox_dir() / name / "sandbox.json")


def _record(
    name: str, nodes: int | None, equipment: Equipment | None, before: Sandbox | None
) -> Sandbox:
    """Determine the desired sandbox and save its record, before anything is created."""
    if before is None:
        if network.namespaces(name):
            raise Permanent(
                f"parts of a sandbox {name!r} exist that are not recorded in {paths.sandbox_dir()}",
                cure=f"Remove them: bob sandbox down --name {name}",
            )
        with exclusive(paths.sandbox_dir() / SLOTS_LOCK):
            slot = free_slot([s.layout.slot for s in all_records()], list(network.interfaces()))
            layout = Layout(name, slot, nodes or 3)
            sandbox = Sandbox(layout, Hierarchies.of_this_process(), equipment or Equipment())
            sandbox.save()
    else:
        have = before.layout.nodes
        if nodes is not None and nodes < have:
            raise UsageError(
                f"sandbox {name!r} has {have} hosts; `up` removes none",
                cure=f"bob sandbox down --name {name}, then bring it up with {nodes}.",
            )
        if equipment not in (None, before.equipment):
            raise UsageError(
                f"sandbox {name!r} was created with other options",
                cure=f"bob sandbox down --name {name}, then bring it up with these.",
            )
        layout = Layout(name, before.layout.slot, nodes or have, before.layout.base)
        sandbox = Sandbox(layout, _living(before.hierarchies), before.equipment)
        sandbox.save()
    return sandbox


def free_slot(taken: Sequence[int], interfaces: Sequence[str]) -> int:
    """Return the lowest slot that is not taken and has no `bob<slot>` interface."""
    for slot in SLOTS:
        if slot not in taken and f"bob{slot}" not in interfaces:
            return slot
    raise UsageError(
        f"{len(SLOTS)} sandboxes exist, which is the limit",
        cure="Remove one: bob sandbox down --name NAME",
    )


def _living(hierarchies: Hierarchies) -> Hierarchies:
    """Return the recorded hierarchies, or this process's if their login session is gone."""
    parents = [hierarchies.unified, *hierarchies.others.values()]
    return hierarchies if all(p.is_dir() for p in parents) else Hierarchies.of_this_process()


class _Parts(NamedTuple):
    """Cached artifacts shared by all sandboxes."""

    sim: Path
    root: str
    registry: Path
    layers: Sequence[Sequence[Layer]]


def _parts(equipment: Equipment, say: Say) -> _Parts:
    sim, base = simulator.ensure(say), image.ensure(say, equipment.recipe)
    if not equipment.is_preloaded:
        return _Parts(sim, equipment.over(base), registry.ensure(say), ())
    root = equipment.over(base, preload.ensure(base, equipment.debian, say))
    return _Parts(sim, root, registry.ensure(say), docker_layers.ensure(say))


def _make(sandbox: Sandbox, before: Sandbox | None, parts: _Parts, say: Say) -> None:
    layout = sandbox.layout
    grown = before is None or before.layout != layout
    sandbox.hierarchies.make_unified(layout.helper_cgroup)
    missing = [node for node in layout if not bmc.running(node)]
    teardown.end_hosts(missing, sandbox.hierarchies)  # kill hosts orphaned by a dead BMC
    network.make_switch(layout)
    disks.make_operator_key(layout)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda node: disks.prepare(sandbox, node, parts.root, parts.layers), missing))
    disks.write_known_hosts(layout)
    if grown or not layout.inventory.exists():  # otherwise preserve the operator's edits
        cluster_file.write(layout, sandbox.equipment)
    if missing:
        say(f"starting {', '.join(node.name for node in missing)}")
    _start(missing, sandbox, parts.sim)
    registry.start(layout, parts.registry, sandbox.hierarchies)
    mirror.start(layout, sandbox.hierarchies)
    if sandbox.equipment.has_nameserver:
        nameserver.start(layout, sandbox.hierarchies)
    on = [node for node in layout if node in missing or sandbox.power(node.name) == "on"]
    readiness.wait_until_ready(on, READY_SECONDS, docker=not sandbox.equipment.bare)


def _keep_last_words(sandbox: Sandbox) -> None:
    """Copy the tail of each sandbox log into Bob's log, before cleanup deletes the files."""
    for pattern in ("nodes/*/console.log", "nodes/*/bmc/log", "*/log"):
        for file in sorted(sandbox.layout.dir.glob(pattern)):
            with contextlib.suppress(OSError):
                lines = file.read_text(errors="replace").splitlines()[-LINES_KEPT:]
                logs.get().error("last words", file=str(file), lines=lines)


def _start(nodes: Sequence[NodeLayout], sandbox: Sandbox, sim: Path) -> None:
    for node in nodes:
        bmc.start(node, sandbox.layout.netns, sim, sandbox.hierarchies)


def _lock_file(name: str) -> Path:
    return paths.sandbox_dir() / f".{name}.lock"


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    """Keep other commands from changing this sandbox. Raises `ScopeHeld`."""
    paths.sandbox_dir().mkdir(parents=True, exist_ok=True)
    with exclusive(
        _lock_file(name),
        seconds=LOCK_SECONDS,
        holder=f"another command is changing sandbox {name!r}",
    ):
        yield
