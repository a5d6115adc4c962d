"""A worker's CSI node plugin: it formats and mounts the disks that Nova has attached.

csi.py DRIVER NODE
"""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from sidecars.runtime.process import COMMAND_SECONDS, run

REGISTRY, DISKS = "/var/lib/kubelet/plugins_registry", Path("/sys/block")
STATS, EXPAND, SINGLE_WRITER = 2, 3, 5  # CSI's node capabilities
MOST_VOLUMES, SERIAL_LENGTH, NOTHING_FOUND, FORMAT_SECONDS = 20, 20, 2, 1800
CHANGING = threading.Lock()  # the kubelet repeats a call that it has given up on


def device_of(serial: str) -> Path:
    """Find a virtio disk by its serial. Raises `OSError`."""
    for each in DISKS.glob("vd*"):
        if serial and (each / "serial").read_text() == serial[:SERIAL_LENGTH]:
            return Path("/dev", each.name)
    raise OSError(f"the disk {serial} has not appeared")


def is_blank(device: Path, *, encrypted: bool) -> bool:
    """Return whether a disk is new. Raises `OSError` if it cannot be read, or has unknown data."""
    with device.open("rb") as disk:
        start = disk.read(2**20)
    probe = subprocess.run(["blkid", "-p", device], capture_output=True, timeout=COMMAND_SECONDS)
    if probe.returncode != NOTHING_FOUND or probe.stderr:
        return False
    if start.strip(b"\0") and not encrypted:  # a new encrypted volume reads as noise
        raise OSError(f"{device} has data but no file system, so it is not formatted")
    return True


def _source(path: Path) -> str:
    """Return the device that is mounted at a path, or ""."""
    return run("findmnt", "-nvo", "SOURCE", "--mountpoint", str(path), check=False)


def publish(request: Any) -> None:
    """Mount a volume for a pod, or pass its device on. Idempotent."""
    target, context, how = (
        Path(request.target_path),
        request.publish_context,
        request.volume_capability,
    )
    with CHANGING:
        if not _source(target):
            device = device_of(context["serial"])
            if how.HasField("block"):
                target.touch()
                run("mount", "--bind", str(device), str(target))
            else:
                if is_blank(device, encrypted=bool(context["encrypted"])):
                    ext4 = "mkfs.ext4", "-m0", "-Enodiscard"
                    mkfs = ("mkfs.xfs", "-K") if how.mount.fs_type == "xfs" else ext4
                    run(*mkfs, "-q", str(device), seconds=FORMAT_SECONDS)
                target.mkdir(exist_ok=True)
                run(
                    "mount",
                    "-o",
                    ",".join(("defaults", *how.mount.mount_flags)),
                    str(device),
                    str(target),
                )
        if request.readonly:  # only for this pod
            run("mount", "-o", "remount,bind,ro", str(target))


def unpublish(request: Any) -> None:
    """Undo `publish`. Idempotent."""
    with CHANGING:
        if _source(target := Path(request.path)):
            run("umount", str(target))
        target.rmdir() if target.is_dir() else target.unlink(missing_ok=True)


def _size(device: str) -> int:
    return int(run("blockdev", "--getsize64", device))


def expand(request: Any) -> None:
    """Grow a mounted file system to its disk's size."""
    if not (path := Path(request.path)).is_dir():
        return
    if _size(device := _source(path)) < request.capacity_range.required_bytes:
        raise OSError(f"{device} has not grown yet")
    is_xfs = run("findmnt", "-no", "FSTYPE", str(path)) == "xfs"
    run(*(("xfs_growfs", str(path)) if is_xfs else ("resize2fs", device)), seconds=FORMAT_SECONDS)


def stats(request: Any) -> dict[str, Any]:
    """Return a volume's usage in bytes and in inodes."""
    if not Path(request.path).is_dir():
        return {"usage": [{"unit": 1, "total": _size(request.path)}]}
    its = os.statvfs(request.path)
    blocks = its.f_bavail, its.f_blocks, its.f_blocks - its.f_bfree
    inodes = its.f_favail, its.f_files, its.f_files - its.f_ffree
    rows = (1, *(each * its.f_frsize for each in blocks)), (2, *inodes)
    return {
        "usage": [dict(zip(("unit", "available", "total", "used"), e, strict=True)) for e in rows]
    }


def main(driver: str, node: str) -> None:
    """Serve CSI and the registration on one socket, which the kubelet discovers."""
    import csi_pb2 as messages
    import grpc

    def method(work: Callable[[Any], Any], takes: Any, gives: Any = messages.Empty) -> Any:
        def handle(request: Any, context: Any) -> Any:
            try:
                return gives(**work(request) or {})
            except OSError as error:
                return context.abort(grpc.StatusCode.UNAVAILABLE, str(error))

        return grpc.unary_unary_rpc_method_handler(
            handle, takes.FromString, gives.SerializeToString
        )

    def fixed(gives: Any = messages.Empty, **fields: object) -> Any:
        return method(lambda _: fields, messages.Empty, gives)

    able = [{"rpc": {"type": each}} for each in (STATS, EXPAND, SINGLE_WRITER)]
    services = {
        "pluginregistration.Registration": {
            "GetInfo": fixed(
                messages.PluginInfo, type="CSIPlugin", name=driver, supported_versions=["1.0.0"]
            ),
            "NotifyRegistrationStatus": fixed(),
        },
        "csi.v1.Identity": {
            "GetPluginInfo": fixed(messages.Identity, name=driver, vendor_version="1"),
            "GetPluginCapabilities": fixed(),
            "Probe": fixed(),
        },
        "csi.v1.Node": {
            "NodeGetInfo": fixed(
                messages.NodeInfo, node_id=node, max_volumes_per_node=MOST_VOLUMES
            ),
            "NodeGetCapabilities": fixed(messages.Capabilities, capabilities=able),
            "NodePublishVolume": method(publish, messages.Publish),
            "NodeUnpublishVolume": method(unpublish, messages.Place),
            "NodeExpandVolume": method(expand, messages.Expand),
            "NodeGetVolumeStats": method(stats, messages.Place, messages.Stats),
        },
    }
    handlers = [grpc.method_handlers_generic_handler(*each) for each in services.items()]
    server = grpc.server(ThreadPoolExecutor(8), handlers)
    server.add_insecure_port(f"unix://{REGISTRY}/{driver}.sock")
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main(*sys.argv[1:])
