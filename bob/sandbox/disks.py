"""Initialises an emulated host's disk with its directories, host name and keys."""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path

from bob.images.store import Layer
from bob.machine.programs import run
from bob.sandbox import docker_layers, installation
from bob.sandbox.container import Host, Nic
from bob.sandbox.layout import SPARE, Layout, NodeLayout
from bob.sandbox.record import Sandbox
from bob.waiting import wait_for

_HOST_KEY = "etc/ssh/ssh_host_ed25519_key"
_DRIVE_BYTES = 100 << 30  # a sparse file
_UNMOUNT_SECONDS = 60.0


def make_operator_key(layout: Layout) -> None:
    """Generate the SSH key for logging in to the hosts, unless it exists."""
    if not layout.ssh_key.exists():
        layout.ssh_key.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        _generate_key(layout.ssh_key, f"sandbox {layout.name}")


def prepare(
    sandbox: Sandbox, node: NodeLayout, image: str, layers: Iterable[Sequence[Layer]] = ()
) -> None:
    """Create a host's directories, disk and BMC password, where missing.

    A new disk is based on `image`, a colon-separated list of overlay lower directories, and its
    Docker is preloaded with the image `layers`.
    """
    shared = [sandbox.layout.shared(path) for path in sandbox.equipment.shared]
    for folder in (node.work, node.root, node.docker, node.run, node.bmc, *shared):
        folder.mkdir(parents=True, exist_ok=True)
    for name in sandbox.equipment.drives:
        node.drives.mkdir(exist_ok=True)
        (node.drives / name).touch()
        os.truncate(node.drives / name, _DRIVE_BYTES)
    node.bmc.chmod(0o700)
    if not node.bmc_password_file.exists():
        node.bmc_password_file.touch(0o600)
        node.bmc_password_file.write_text(secrets.token_hex(8))  # IPMI 2.0 allows 20 bytes
    node.host_pid_file.unlink(missing_ok=True)  # may be left over from before a reboot
    installed = node.upper.exists()
    if installed:
        image = Host.load(node.host_file).image  # an existing disk must keep its base image
    describe(sandbox, node, image).save(node.host_file)
    if not installed:
        docker_layers.register(node.docker, layers)
        _install(sandbox, node, image)


def describe(sandbox: Sandbox, node: NodeLayout, image: str) -> Host:
    """Build the host configuration for a node's mainboard."""
    nics = tuple(
        Nic(
            name=node.interface(network),
            mac=node.mac(network),
            address="" if network == SPARE else f"{node.addresses[network]}/24",
            port=node.port(network),
            bridge=network,
            parked=f"{node.name}-{node.interface(network)}",
        )
        for network in sandbox.equipment.nics
    )
    layers = f"{docker_layers.shared()}:{docker_layers.MOUNT}"
    return Host(
        name=node.name,
        netns=node.netns,
        switch_netns=sandbox.layout.netns,
        nics=nics,
        cgroup=node.cgroup,
        hierarchies=sandbox.hierarchies.to_json(),
        dir=str(node.dir),
        image=image,
        binds=tuple(f"{sandbox.layout.shared(path)}:{path}" for path in sandbox.equipment.shared),
        serial_port=node.serial_port,
        drives=sandbox.equipment.drives,
        readonly_binds=(layers,) if sandbox.equipment.is_preloaded else (),
    )


def erase(node: NodeLayout) -> None:
    """Erase a powered-off host's system disk, so that it gets reinstalled."""
    unmount([node.root])
    for folder in (node.upper, node.work, node.docker):
        shutil.rmtree(folder, ignore_errors=True)


def write_known_hosts(layout: Layout) -> None:
    """Write a known_hosts file with the generated keys of all hosts."""
    lines = []
    for node in layout:
        public = node.upper / f"{_HOST_KEY}.pub"
        if public.exists():  # missing if `up` was interrupted
            kind, key, *_ = public.read_text().split()
            lines += [f"{address} {kind} {key}\n" for address in node.addresses.values()]
    layout.known_hosts.write_text("".join(lines))


def unmount(below: Iterable[Path]) -> None:
    """Unmount everything at or below these directories, the newest first."""
    tops = [str(path.resolve()) for path in below]
    for mount in reversed(_mounts(tops)):
        # Unmounting an overlay flushes the whole machine's dirty data, which takes minutes under
        # load. The mount disappears before that, so do not wait for umount to exit.
        behind = 'umount --lazy "$1" </dev/null >/dev/null 2>&1 &'
        run("sh", "-c", behind, "sh", Path(mount).name, cwd=Path(mount).parent)
    wait_for(
        lambda: not _mounts(tops),
        what=f"{', '.join(tops)} unmounted",
        deadline=_UNMOUNT_SECONDS,
        interval=0.01,
    )


def _mounts(tops: Sequence[str]) -> list[str]:
    """List the mounts at or below these directories, oldest first."""
    mounts = [
        line.split(" ")[4].replace("\\040", " ")
        for line in Path("/proc/self/mountinfo").read_text().splitlines()
    ]
    return [mount for mount in mounts if any(f"{mount}/".startswith(f"{top}/") for top in tops)]


def _install(sandbox: Sandbox, node: NodeLayout, image: str) -> None:
    fresh = node.dir / "upper.new"
    shutil.rmtree(fresh, ignore_errors=True)
    fresh.mkdir()
    for name, file in installation.files(sandbox, node, image).items():
        path = fresh / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(file.text)
        path.chmod(file.mode)
        os.chown(path, file.owner, file.group)
        if path.parent.name == ".ssh":  # in a user's home directory
            for private in (path.parent, path.parent.parent):
                private.chmod(0o700)
                os.chown(private, file.owner, file.group)
    for name, destination in installation.links(sandbox).items():
        (fresh / name).parent.mkdir(parents=True, exist_ok=True)
        (fresh / name).symlink_to(destination)
    key = fresh / _HOST_KEY
    key.parent.mkdir(parents=True, exist_ok=True)
    _generate_key(key, f"root@{node.name}")
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(node.work)
    node.work.mkdir()
    fresh.rename(node.upper)


def _generate_key(path: Path, comment: str) -> None:
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path))
