"""Replaces Nova's SSH driver for remote files with one that runs transfer.py."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

PROGRAM = "/etc/bob/transfer.py"
CEPH_CONFIG = Path("/etc/bob/ceph.conf")
LOCAL_DISKS = (
    "this host's VMs have local disks, but the cloud has Ceph: on another host the VM would start "
    "from its image, without its data"
)


def copy_arguments(source: str, target: str) -> tuple[str, str, str, str]:
    """Return the host, action, source and target of a copy. A remote path is HOST:PATH."""
    if source.startswith("/"):
        host, _, path = target.partition(":")
        return host, "push", source, path
    host, _, path = source.partition(":")
    return host, "pull", path, target


class Driver:
    """Nova's `RemoteFilesystemDriver`. Each method raises `ProcessExecutionError`."""

    def create_file(self, host: str, path: str, **callbacks: Any) -> None:
        """Create an empty file, which Nova uses to test whether two hosts share a directory."""
        _run(host, "touch", path, **callbacks)

    def remove_file(self, host: str, path: str, **callbacks: Any) -> None:
        """Remove the file that `create_file` created."""
        _run(host, "rm", path, **callbacks)

    def create_dir(self, host: str, path: str, **callbacks: Any) -> None:
        """Create a directory, but refuse if this host uses local disks in a cloud with Ceph.

        This is the first step of a cold migration, so an error here leaves the VM running.
        """
        from nova.conf import CONF
        from oslo_concurrency.processutils import ProcessExecutionError

        if CEPH_CONFIG.read_text().strip() and CONF.libvirt.images_type != "rbd":
            raise ProcessExecutionError(description=LOCAL_DISKS)
        _run(host, "mkdir", path, **callbacks)

    def remove_dir(self, host: str, path: str, **callbacks: Any) -> None:
        """Remove a directory tree after a failed migration."""
        _run(host, "rmtree", path, **callbacks)

    def copy_file(self, source: str, target: str, compression: bool, **callbacks: Any) -> None:
        """Copy a local disk, or other content of the VM's directory, between hosts."""
        _run(*copy_arguments(source, target), **callbacks)


def _run(host: str, *words: str, **callbacks: Any) -> None:
    from nova.conf import CONF
    from oslo_concurrency.processutils import execute

    execute(
        sys.executable, "-P", PROGRAM, CONF.libvirt.live_migration_uri % host, *words, **callbacks
    )


def install() -> None:
    """Patch Nova. Call this before nova-compute creates its driver."""
    from nova import objects

    objects.register_all()
    from nova.virt.libvirt.volume import remotefs

    remotefs.SshDriver = Driver
