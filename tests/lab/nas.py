"""A stand-in for a NAS: emulated hosts have no NFS client.

Their `mount.nfs` mounts one loop device, which a single kernel keeps coherent, locks included.
tests/lab/kernel/test_storage.py has the real client and server.
"""

import os
import subprocess
from contextlib import contextmanager

EXPORT = "nas.test:/cloud"
HELPER = """#!/bin/sh
if [ "$1" != {export} ] || [ -e /run/nas-denied ]; then
  echo "mount.nfs: access denied by server while mounting $1" >&2; exit 32
fi
[ -b /dev/nas ] || mknod /dev/nas b 7 {minor}
exec mount -t ext4 /dev/nas "$2"
"""
# libvirt knows NFS as shared, but not ext4. This setting needs Debian 13.
SHARED = """grep -q ^shared_filesystems /etc/libvirt/qemu.conf || {
  echo 'shared_filesystems = ["/srv/bob-nas"]' >>/etc/libvirt/qemu.conf
  systemctl try-restart libvirtd
}"""


def _run(*argv):
    return subprocess.check_output(argv, text=True, timeout=60).strip()


@contextmanager
def serving(lab, directory):
    """Yield the server's own directory."""
    (root := directory / "export").mkdir()
    _run("mke2fs", "-qt", "ext4", "-m0", "-N4096", directory / "nas.raw", "20G")
    _run("mount", "-o", "loop", directory / "nas.raw", root)
    try:
        helper = HELPER.format(export=EXPORT, minor=os.minor(root.stat().st_dev))
        for node in lab.sandbox.nodes:
            lab.on(
                node.name, f"rm -f /dev/nas; install /dev/stdin /sbin/mount.nfs <<'E'\n{helper}E"
            )
            lab.on(node.name, SHARED)
        yield root
    finally:
        _run("umount", root)
        (directory / "nas.raw").unlink()


@contextmanager
def hanging(root):
    _run("fsfreeze", "--freeze", root)
    try:
        yield
    finally:
        _run("fsfreeze", "--unfreeze", root)


@contextmanager
def full(root):
    try:
        subprocess.run(["fallocate", "-l", "21G", root / "filler"], check=False, timeout=60)
        yield
    finally:
        (root / "filler").unlink()
