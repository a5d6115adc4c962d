"""Act on the VM with the id `vm` on this host. `action` is one of:

snapshot  take the RBD `snapshots` at one instant; result {"frozen": bool}. With `local`, also
          snapshot the local disks, and likewise the NAS volumes named in `files`. That adds
          {"running": bool, "local": their names}
firmware  result {"firmware": UEFI variables and TPM state}; `domain` is the VM's libvirt name
restore   restore a saved `firmware`
look      result {"agent": whether the guest agent responds, "written": bytes since VM start}
off       force the VM off
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

from bob.agent import firmware, local_disks
from bob.agent.guests import Guest
from bob.agent.machine import Ran
from bob.agent.work import Work
from bob.errors import Temporary
from sidecars.compute import freezes
from sidecars.compute.units import CEPH, CONFIG

NAME = "guest"
FREEZE_SECONDS, SNAPSHOT_SECONDS = 30, 30.0


def run(work: Work) -> dict[str, Any]:
    """Run the action."""
    guest = Guest(work.machine, work.args["vm"])
    match work.args["action"]:
        case "snapshot":
            return _snapshot(work, guest)
        case "firmware":
            return {"firmware": firmware.read(guest, work.args["domain"])}
        case "restore":
            firmware.write(guest, work.args["domain"], work.args["firmware"])
            return {}
        case "off":
            guest.virsh("destroy")
            return {}
        case _:
            written = re.findall(r"wr\.bytes=(\d+)", guest.virsh("domstats", "--block").output)
            return {"agent": guest.ask_agent("ping", 3), "written": sum(map(int, written))}


@contextmanager
def _frozen(guest: Guest) -> Iterator[bool]:
    """Freeze the file systems; yield whether that worked. The daemon retries a thaw that fails."""
    try:
        with freezes.recorded(guest.id, guest.machine.path(freezes.DIRECTORY)) as record:
            try:
                yield guest.ask_agent("fsfreeze-freeze", FREEZE_SECONDS)
            finally:
                if guest.thaw():
                    record.unlink()
    except BlockingIOError:
        raise Temporary("another snapshot of the VM is in progress") from None


def _snapshot(work: Work, guest: Guest) -> dict[str, Any]:
    """Take the snapshots.

    A freeze does not cover raw devices, so a guest with several disks is paused too. After a crash
    of this daemon the task runs again, and so resumes the guest.
    """
    snapshots = work.names("snapshots")
    if (state := guest.virsh("domstate")).code:
        raise Temporary(f"the VM is not on this host: {state.output}")
    if state.output == "paused":
        guest.virsh("resume")
    running = state.output != "shut off"
    local = local_disks.of(guest) if work.args.get("local") else []
    local += [local_disks.named(guest, each) for each in work.names("files")]
    several = sum(".config@" not in each for each in snapshots) + bool(local) > 1
    with ExitStack() as undo:
        frozen = running and guest.ask_agent("ping", 5) and undo.enter_context(_frozen(guest))
        if several and running:
            undo.callback(guest.virsh, "resume")
            if (paused := guest.virsh("suspend")).code:
                raise Temporary(f"cannot pause the VM: {paused.output}")
        if local and running:
            local_disks.hold_state(guest, local)
        with ThreadPoolExecutor(len(snapshots) or 1) as pool:
            results = list(pool.map(lambda each: _create(work, each), snapshots))
    if failed := [each.output for each in results if each.code]:
        raise Temporary(failed[0].splitlines()[-1])
    held = {"running": running, "local": [each.name for each in local]} if local else {}
    return {"frozen": frozen, **held}


def _create(work: Work, snapshot: str) -> Ran:
    login = "--conf", str(CONFIG / CEPH), "--id", "nova"
    return work.machine.run("rbd", *login, "snap", "create", snapshot, timeout=SNAPSHOT_SECONDS)
