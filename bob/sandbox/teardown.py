"""Removes hosts or a whole sandbox, whatever state they are in."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import threading
import uuid
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from bob import logs, paths
from bob.sandbox import cluster_file, disks, network
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox


def end_hosts(nodes: Sequence[NodeLayout], hierarchies: Hierarchies) -> None:
    """Kill all processes of these hosts and their BMCs and mainboards, even if frozen."""
    for cgroup in (group for node in nodes for group in (node.helper_cgroup, node.cgroup)):
        hierarchies.kill(cgroup)
        hierarchies.remove(cgroup)


def remove(name: str, sandbox: Sandbox | None) -> None:
    """Remove a sandbox completely. Without a record, remove what can be found by name."""
    hierarchies = sandbox.hierarchies if sandbox else Hierarchies.of_this_process()
    top, folder = f"bob-{name}", paths.sandbox_dir() / name
    part = partial(logs.timed, "sandbox removed", sandbox=name)
    with part(part="processes"):
        hierarchies.kill(top, 15)
        for process in network.processes(name):  # such as a leftover shell or packet capture
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
    with part(part="mounts"):
        disks.unmount([folder])
    with part(part="networks"):
        network.remove(name, sandbox.layout.machine_link if sandbox else None)
    with part(part="cgroups"):
        hierarchies.remove(top)
    # Delete the record last, so that an interrupted `down` can be retried.
    with part(part="files"):
        _discard(folder)


def _discard(folder: Path) -> None:
    """Delete a directory in the background, since the hosts' unpacked images take a minute.

    Also deletes leftovers from interrupted removals.
    """
    removed = paths.sandbox_dir() / ".removed"
    removed.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        folder.rename(removed / f"{folder.name}-{uuid.uuid4()}")
    # Anything still mounted there does not belong to the sandbox, hence --one-file-system.
    remove = ["setsid", "--fork", "nice", "-n", "19", "rm", "-rf", "--one-file-system"]
    subprocess.run(
        [*remove, *removed.iterdir()],
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


def undo(sandbox: Sandbox, before: Sandbox | None) -> None:
    """Roll back a failed `up` to `before`: no sandbox at all, or one with fewer hosts."""
    if before is None:
        remove(sandbox.name, sandbox)
        return
    added = [node for node in sandbox.layout if node.number > before.layout.nodes]
    end_hosts(added, sandbox.hierarchies)
    for node in added:
        network.remove_node(sandbox.layout, node)
    disks.unmount(node.dir for node in added)
    for node in added:
        shutil.rmtree(node.dir, ignore_errors=True)
    before.save()
    if added:  # otherwise leave the inventory alone; the operator may have edited it
        disks.write_known_hosts(before.layout)
        cluster_file.write(before.layout, before.equipment)


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Ignore SIGINT, SIGTERM and SIGHUP, so that cleanup can finish."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before = [signal.signal(number, signal.SIG_IGN) for number in numbers]
    try:
        yield
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)
