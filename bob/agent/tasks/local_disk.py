"""Move local disks to and from the leader, over NBD with TLS. `action` is one of:

export   serve the disk `name` of the VM `vm`, from its job if it is `running`; result {"size": n}
receive  serve a new, empty `staged` disk of `size` bytes; result {"complete": it was there already}
close    stop serving; with `staged`, that disk is complete
release  stop serving, and end the job of `vm`
swap     put the `staged` disk in place of the disk `name` of the stopped VM `vm`
discard  delete the staged disks that begin with `staged`

`address` is where to listen, and the payload is the transfer's pre-shared key. With `nas`, disks
are staged on that export.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path
from typing import Any

from bob import units
from bob.agent import local_disks
from bob.agent.guests import Guest
from bob.agent.work import Work
from bob.backups.nbd_diffs import PORT, STAGING
from bob.errors import Permanent
from bob.paths import private_folder, write_private
from bob.provision.agents import BOB_RUN_DIR
from sidecars.runtime import nas

NAME = "local-disk"
UNIT, KEYS = "bob-disk-transfer", Path(BOB_RUN_DIR / "disk-transfer")
KEPT_FREE = 2**30  # bytes; a full file system would pause the host's other VMs


def run(work: Work) -> dict[str, Any]:
    """Run the action."""
    action, guest = work.args["action"], Guest(work.machine, work.args.get("vm", ""))
    home = nas.home(Path(name).name) / STAGING.name if (name := work.args.get("nas")) else STAGING
    staged = work.machine.path(home / Path(work.args.get("staged", "")).name)
    if action not in ("swap", "discard"):
        work.machine.run("systemctl", "stop", UNIT, timeout=work.deadline.left())
    match action:
        case "export":
            return {"size": _export(work, guest)}
        case "receive":
            return {"complete": staged.exists() or _receive(work, _partial(staged))}
        case "close" if "staged" in work.args and not staged.exists():
            work.check_output("sync", str(_partial(staged)))
            _partial(staged).rename(staged)
        case "release":
            local_disks.release(guest)
        case "swap" if staged.exists():
            _swap(work, guest, staged)
        case "discard":
            for each in staged.parent.glob(f"{staged.name}*"):
                each.unlink()
    return {}


def _partial(staged: Path) -> Path:
    return staged.with_name(f"{staged.name}-part")


def _export(work: Work, guest: Guest) -> int:
    disk = local_disks.named(guest, work.args["name"])
    source = f"--format={disk.format}", str(disk.file)
    if work.args["running"]:
        local_disks.mark_used(guest)
        source = "--format=raw", f"nbd+unix:///{disk.device}?socket={local_disks.socket(guest)}"
    size = json.loads(work.check_output("qemu-img", "info", "--output=json", *source))
    _serve(work, "--read-only", *source)
    return int(size["virtual-size"])


def _receive(work: Work, file: Path) -> bool:
    private_folder(file.parent)
    file.unlink(missing_ok=True)
    if (needed := work.args["stored"] + KEPT_FREE) > (free := shutil.disk_usage(file.parent).free):
        raise Permanent(
            f"the disk needs up to {units.decimal(needed)}, and {units.decimal(free)} are free"
        )
    work.check_output("qemu-img", "create", "-fqcow2", str(file), str(work.args["size"]))
    _serve(work, "--discard=unmap", "--format=qcow2", str(file))
    return False


def _serve(work: Work, *source: str) -> None:
    keys = private_folder(work.machine.path(KEYS))
    write_private(keys / "keys.psk", work.payload or b"", durable=False)
    work.check_output(
        "systemd-run", "--quiet", "--collect", f"--unit={UNIT}", "--service-type=forking",
        "--nice=10", "--property=RuntimeMaxSec=2d", "qemu-nbd", "--fork", "--persistent",
        f"--object=tls-creds-psk,id=tls,endpoint=server,dir={keys}", "--tls-creds=tls",
        f"--bind={work.args['address']}", f"--port={PORT}", *source,
    )  # fmt: skip


def _swap(work: Work, guest: Guest, staged: Path) -> None:
    disk = local_disks.named(guest, work.args["name"])
    if (state := guest.virsh("domstate").output) != "shut off":
        raise Permanent(f"the VM is {state}")
    if disk.format != "qcow2":
        raise Permanent(f"its disk has the format {disk.format}, and Bob restores only qcow2")
    if disk.file.exists():
        old = work.check_output("qemu-img", "info", "--output=json", "-fqcow2", str(disk.file))
        size = str(max(json.loads(old)["virtual-size"], work.args["size"]))
        work.check_output("qemu-img", "resize", "-fqcow2", str(staged), size)
        os.chown(staged, disk.file.stat().st_uid, disk.file.stat().st_gid)
        shutil.copymode(disk.file, staged)
    disk.file.parent.mkdir(exist_ok=True)
    staged.rename(disk.file)
    work.check_output("sync", str(disk.file.parent))
