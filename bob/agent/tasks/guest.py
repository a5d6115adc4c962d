"""Act on the VM with the id `vm` on this host. `action` is one of:

snapshot  take the RBD `snapshots` at one instant; result {"frozen": bool}
look      result {"agent": whether the guest agent answers, "written": bytes since its start}
off       cut its power
"""

from __future__ import annotations

import json
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from bob.agent.machine import Ran
from bob.agent.work import Work
from bob.errors import Temporary
from sidecars.compute.units import CEPH, CONFIG

NAME = "guest"
SECONDS = 60.0


def run(work: Work) -> dict[str, Any]:
    """See above."""
    match work.args["action"]:
        case "snapshot":
            return {"frozen": _snapshot(work)}
        case "off":
            _virsh(work, "destroy")
            return {}
        case _:
            written = re.findall(r"wr\.bytes=(\d+)", _virsh(work, "domstats", "--block").output)
            return {"agent": _ask_agent(work, "ping", 3), "written": sum(map(int, written))}


def _virsh(work: Work, verb: str, *words: str) -> Ran:
    return work.machine.run("virsh", verb, work.args["vm"], *words, timeout=SECONDS)


def _ask_agent(work: Work, command: str, seconds: int) -> bool:
    """`virsh domfsfreeze` would wait for ever for a guest that hangs."""
    request = json.dumps({"execute": f"guest-{command}"})
    return not _virsh(work, "qemu-agent-command", f"--timeout={seconds}", request).code


def _snapshot(work: Work) -> bool:
    """A freeze does not cover raw devices, so a guest with several disks is paused too.

    After a crash of this daemon the task runs again, and so resumes and thaws the guest.
    """
    snapshots = work.names("snapshots")
    several = sum(".config@" not in each for each in snapshots) > 1
    if (state := _virsh(work, "domstate")).code:
        raise Temporary(f"the VM is not on this host: {state.output}")
    if state.output == "paused":
        _virsh(work, "resume")
    running = state.output != "shut off"
    has_agent = running and _ask_agent(work, "ping", 5)
    try:
        frozen = has_agent and _ask_agent(work, "fsfreeze-freeze", 30)
        if several and running and (paused := _virsh(work, "suspend")).code:
            raise Temporary(f"cannot pause the VM: {paused.output}")
        with ThreadPoolExecutor(len(snapshots)) as pool:
            results = list(pool.map(lambda each: _create(work, each), snapshots))
    finally:
        if several and running:
            _virsh(work, "resume")
        thawed = not has_agent or any(_ask_agent(work, "fsfreeze-thaw", 20) for _ in range(3))
    if frozen and not thawed:
        raise Temporary(f"its file systems are still frozen: virsh domfsthaw {work.args['vm']}")
    if failed := [each.output for each in results if each.code]:
        raise Temporary(failed[0].splitlines()[-1])
    return frozen


def _create(work: Work, snapshot: str) -> Ran:
    login = "--conf", str(CONFIG / CEPH), "--id", "nova"
    return work.machine.run("rbd", *login, "snap", "create", snapshot, timeout=SECONDS / 2)
