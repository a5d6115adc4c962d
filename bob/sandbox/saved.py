"""Saves a stopped sandbox with its cluster's state in the cache, and loads it again.

    <cache>/saved/<name>/sandbox    the hosts' disks, BMCs, keys and the inventory
    <cache>/saved/<name>/cluster    the workstation's state of the cluster of that name

A copy keeps its name and addresses, which are in its certificates and databases.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from bob import paths
from bob.errors import PreflightRefused, UsageError
from bob.machine.caching import Say
from bob.machine.programs import run
from bob.sandbox import docker_layers, lifecycle, network, record, requirements
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.container import Host
from bob.sandbox.layout import check_name
from bob.sandbox.record import Sandbox

SANDBOX, CLUSTER, RECORD = "sandbox", "cluster", "sandbox.json"
KEPT = (
    RECORD,
    "*.yaml",
    "ssh",
    "shared",
    "nodes/*/upper",
    "nodes/*/docker",
    "nodes/*/drives",
    "nodes/*/host.json",
    "nodes/*/bmc/password",
)
ROOM_CURE = "Free some disk space, then run the command again."


def home() -> Path:
    """Return the directory of all saved sandboxes."""
    return paths.cache_dir() / "saved"


def running_hosts(sandbox: Sandbox) -> list[str]:
    """List the hosts that are not off."""
    return [node.name for node in sandbox.nodes if sandbox.power(node.name) != "off"]


def save(sandbox: Sandbox, say: Say) -> Path:
    """Copy a sandbox whose hosts are off. An earlier copy is replaced once this one is complete."""
    requirements.check_root()
    name = sandbox.name
    target, new, old = (
        paths.private_folder(home()) / each for each in (name, f".{name}", f".{name}.old")
    )
    with lifecycle.locked(name), ExitStack() as cleanup:
        _require_off(sandbox)
        for temporary in (new, old):
            shutil.rmtree(temporary, ignore_errors=True)
            cleanup.callback(shutil.rmtree, temporary, ignore_errors=True)
        say(f"saving sandbox {name}")
        _copy(sandbox.layout.dir, new / SANDBOX, *KEPT)
        if paths.cluster_dir(name).is_dir():
            _copy(paths.cluster_dir(name), paths.private_folder(new / CLUSTER), "*")
        _require_off(sandbox)
        if target.exists():
            target.rename(old)
        new.rename(target)
    return target


def load(name: str, say: Say) -> Sandbox:
    """Restore a saved sandbox and boot its hosts. Never overwrites a sandbox or a cluster."""
    check_name(name)
    requirements.check()
    source, state = home() / name, paths.cluster_dir(name)
    with lifecycle.locked(name), ExitStack() as undo:
        sandbox = _read(source)
        new = paths.sandbox_dir() / ".loading" / name
        _require_room(sandbox)
        say(f"loading sandbox {name}")
        shutil.rmtree(new, ignore_errors=True)
        undo.callback(shutil.rmtree, new, ignore_errors=True)
        _copy(source / SANDBOX, new, "*")
        with paths.exclusive(paths.sandbox_dir() / lifecycle.SLOTS_LOCK):
            _require_room(sandbox)
            if (source / CLUSTER).is_dir():
                undo.callback(shutil.rmtree, state, ignore_errors=True)
                _copy(source / CLUSTER, paths.private_folder(state), "*")
            new.rename(sandbox.layout.dir)
            undo.pop_all()
            sandbox.save()
    return lifecycle.up(name, None, say)


def _read(source: Path) -> Sandbox:
    found = record.read(source / SANDBOX / RECORD)
    if found is None:
        known = ", ".join(sorted(each.name for each in home().glob("[!.]*"))) or "none"
        raise UsageError(
            f"no sandbox {source.name!r} is saved (there are: {known})",
            cure=f"Save one first: bob sandbox save --name {source.name}",
        )
    if gone := next((each for each in _layers(source / SANDBOX) if not each.is_dir()), None):
        raise PreflightRefused(
            f"the saved sandbox {source.name!r} needs {gone}, which was deleted",
            cure="Build the sandbox again, and save it.",
        )
    layout = replace(found.layout, base=paths.sandbox_dir())
    return Sandbox(layout, Hierarchies.of_this_process(), found.equipment)


def _layers(folder: Path) -> Iterator[Path]:
    """List the cached directories that the hosts' disks are based on."""
    for file in folder.glob("nodes/*/host.json"):
        yield from map(Path, Host.load(file).image.split(":"))
    for layer in folder.glob("nodes/*/docker/overlay2/*"):
        if (layer / "diff").is_symlink():
            yield docker_layers.shared() / (layer / "diff").readlink().name


def _require_off(sandbox: Sandbox) -> None:
    if running := running_hosts(sandbox):
        raise PreflightRefused(
            f"sandbox {sandbox.name!r} has running hosts: {', '.join(running)}",
            cure=f"Stop them first: bob shutdown --cluster {sandbox.name}",
        )


def _require_room(sandbox: Sandbox) -> None:
    name, layout = sandbox.name, sandbox.layout
    others = [each.name for each in record.all_records() if each.layout.slot == layout.slot]
    if other := name if layout.dir.exists() else next(iter(others), ""):
        raise PreflightRefused(
            f"sandbox {other!r} has the name or the addresses of the saved one",
            cure=f"Remove it first: bob sandbox down --name {other}",
        )
    if layout.machine_link in network.interfaces():
        raise PreflightRefused(
            f"the interface {layout.machine_link} of the saved sandbox is in use",
            cure="Remove the sandbox that has it, which is in another BOB_SANDBOX directory.",
        )
    if paths.cluster_dir(name).exists():
        raise PreflightRefused(
            f"{paths.cluster_dir(name)} holds the keys of another cluster named {name!r}",
            cure="Move it away, or set BOB_STATE to another directory.",
        )


def _copy(source: Path, target: Path, *patterns: str) -> None:
    """Copy the matching files, preserving holes, owners and overlayfs attributes."""
    target.mkdir(parents=True, exist_ok=True)
    names = [str(each.relative_to(source)) for glob in patterns for each in source.glob(glob)]
    options = "--archive", "--parents", "--sparse=always", f"--target-directory={target.absolute()}"
    if names:
        run("cp", *options, "--", *names, cwd=source, cure=ROOM_CURE)
