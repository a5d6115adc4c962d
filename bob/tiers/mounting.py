"""Mounts and probes the attached exports on this host. Only child processes touch them."""

from __future__ import annotations

import time
from collections.abc import Mapping
from importlib import resources
from pathlib import Path

from bob.machine.programs import Ended, attempt
from bob.storage.tiers import Tier
from bob.tiers import exports
from bob.tiers.exports import Result
from healthcheck.node.children import Children
from sidecars.runtime import nas

TABLE = Path("/proc/self/mountinfo")
# A cached "no such file" would hide the disk that another host has just created.
OPTIONS = "hard,nosuid,nodev,noexec,lookupcache=positive,retry=0"
PROBE_SECONDS, MOUNT_SECONDS, PREPARE_SECONDS = 15.0, 20, 120.0
FAULTS = {
    "No space left": exports.FULL,
    "quota exceeded": exports.FULL,
    "Read-only file system": exports.READ_ONLY,
}
LEAST_FREE = 2**24


def mounted() -> set[str]:
    """Return the names of the mounted exports, without blocking."""
    places = (Path(line.split()[4]) for line in TABLE.read_text(errors="replace").splitlines())
    return {each.name for each in places if each.parent == nas.MOUNTS}


def result_of(ended: Ended | None) -> Result:
    """Interpret the end of a probe. Pure."""
    if ended is None:
        return Result(exports.HANGS)
    if ended.code:
        known = [fault for words, fault in FAULTS.items() if words in ended.errors]
        return Result(known[0]) if known else Result("cannot be used", _last(ended.errors))
    block, total, free = map(int, ended.output.split())
    used = 100 * (total - free) // max(total, 1)
    size = int(float(f"{block * total:.2g}"))  # on ZFS it varies with the other datasets
    return Result(exports.FULL if block * free < LEAST_FREE else "", size=size, used=used)


def _last(text: str) -> str:
    return text.strip().rpartition("\n")[2][:200]


class Mounts:
    """This host's exports."""

    def __init__(self, node: str) -> None:
        self._node, self._children = node, Children()
        self._script = resources.files(__package__).joinpath("probe.sh").read_text()
        self._since: dict[tuple[str, Tier], float] = {}

    def reconcile(self, wanted: Mapping[str, Tier]) -> dict[str, Result]:
        """Mount and probe the wanted exports, and unmount others unless they are in use."""
        now, old = time.monotonic(), self._since
        self._since = {each: old.get(each, now) for each in wanted.items()}
        new = {name for name, tier in self._since.keys() - old.keys() if tier.checking}
        for name in mounted() - (wanted.keys() - new):  # a refused export may have had the name
            self._children.run_all(
                {f"-{name}": ("umount", "-c", str(nas.MOUNTS / name))}, MOUNT_SECONDS
            )
        errors = {name: _mount(name, wanted[name]) for name in wanted.keys() - mounted()}
        found = {n: Result(exports.UNMOUNTED, errors.get(n, "")) for n in wanted.keys() - mounted()}
        probes = {
            name: (
                "sh", "-c", self._script, "probe", str(nas.home(name)), each.owner, self._node,
                "prepare" * (each.checking == self._node),
            )
            for name, each in wanted.items()
            if name not in found
        }  # fmt: skip
        for name, ended in self._children.run_all(probes, PROBE_SECONDS).items():
            result, tier = result_of(ended), wanted[name]
            early = tier.checking not in ("", self._node) and "No such file" in result.detail
            if not early or now - self._since[name, tier] > PREPARE_SECONDS:
                found[name] = result
        return found


def _mount(name: str, tier: Tier) -> str:
    """Mount an export, so that systemd stops the VMs before it unmounts it. Return any error."""
    version = "" if "vers=" in tier.options else "vers=4.1"  # with 4.2, some servers read zeros
    options, place = ",".join(filter(None, (OPTIONS, version, tier.options))), nas.MOUNTS / name
    ended = attempt(
        "systemd-mount", "--quiet", "--collect", "--fsck=no", "--type=nfs", f"--options={options}",
        "--property=Before=libvirtd.service", f"--property=TimeoutSec={MOUNT_SECONDS}",
        tier.export, str(place), seconds=4 * MOUNT_SECONDS,
    )  # fmt: skip
    if not ended.code:
        return ""
    said = attempt(
        "journalctl", "-qn1", "-ocat", "-tmount", f"--since=-{MOUNT_SECONDS // 2}s"
    ).output
    return _last(said).removeprefix("mount.nfs: ") or "the server does not answer"
