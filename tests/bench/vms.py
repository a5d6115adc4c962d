"""Launch, snapshot, clone and import, each against what lies underneath in the same run."""

import json
import os
import re
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from statistics import median

from bob.cloud import defaults
from bob.waiting import wait_for
from tests.disks import sh
from tests.lab import tiny_guest
from tests.lab.clouds import BUILD_SECONDS, SMALL, Cloud, given_or_new, new_key

RUNS = 3


def timed(work, *arguments) -> float:
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def qemus() -> set[Path]:
    found = set()
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            found |= {file} if b"\0guest=instance-" in file.read_bytes() else set()
    return found


def start(cloud: Cloud, *words: str) -> subprocess.Popen:
    argv = cloud.lab.command(*words, "--cluster", cloud.lab.sandbox.name, "-o", "json")
    return subprocess.Popen(argv, env=cloud.lab.environment, stdout=subprocess.PIPE)


def peak_megabytes(process: subprocess.Popen) -> int:
    """Wait for a process, and return its peak RSS. `ru_maxrss` would include its parent's."""
    peaks = [0]

    def ended() -> bool:
        status = Path(f"/proc/{process.pid}/status").read_text()
        peaks.extend(map(int, re.findall(r"VmHWM:\s*(\d+)", status)))
        return process.poll() is not None

    wait_for(ended, what="the command", deadline=BUILD_SECONDS, interval=0.1)
    return peaks[-1] >> 10


def launch(cloud: Cloud, key: str) -> None:
    seconds = []
    for run in range(1, RUNS + 3):
        last, before = run == RUNS + 2, qemus()
        with start(cloud, "launch", "b", "--key", key, *SMALL, *["--no-wait"] * (not last)) as bob:
            began = time.monotonic()
            wait_for(lambda old=before: qemus() - old, what="QEMU", deadline=300, interval=0.2)
            seconds.append(round(time.monotonic() - began, 1))
            (vm,) = json.load(bob.stdout)["machines"]
        cloud.bob("vm", "rm", "b", "--yes")
    print(f"bob launch to QEMU: {median(seconds)} s of {seconds} (goal 8 s)")
    print(f"the guest's boot, up to SSH: {vm['answered'] - vm['started']:.0f} s")


def snapshots(cloud: Cloud, key: str, disk: int) -> None:
    api = cloud.openstack()
    tiny_guest.image(api)
    vm = cloud.launch(key, "b", "--image=tiny", "--memory=128MB", f"--disk={disk}", "--no-wait")
    flavor, network = (
        defaults.ensure_size(api, defaults.Size(1, 128, disk)),
        defaults.find_network(api),
    )

    def settled(ident: str) -> None:
        wait_for(
            lambda: (s := api.compute.get_server(ident)).status == "ACTIVE" and not s.task_state,
            what="Nova",
            deadline=900,
            interval=0.4,
        )

    began, body = time.monotonic(), {"createImage": {"name": "own"}}
    answer = api.compute.post(f"/servers/{vm['id']}/action", json=body, microversion="2.45")
    settled(vm["id"])
    snapshot, image = time.monotonic() - began, answer.json()["image_id"]
    fields = {"image_id": image, "flavor_id": flavor.id, "networks": [{"uuid": network.id}]}
    settled(api.compute.create_server(name="own", **fields).id)
    for verb, own in (("snapshot", snapshot), ("clone", time.monotonic() - began)):
        more = timed(cloud.bob, "vm", verb, "b", "copy") - own
        print(f"{verb} of {disk} GB: Nova {own:.1f} s, Bob {more:+.1f} s (goal +5 s)")
    cloud.bob("vm", "rm", "b", "own", "copy", "--yes")
    api.image.delete_image(image)


def upload(cloud: Cloud, home: Path, megabytes: int) -> None:
    """The reference runs on a host, with the file already there."""
    (home / "raw").write_bytes(tiny_guest.disk())
    sh(home, f"head -c {megabytes}M /dev/urandom >>raw; truncate -s 50G raw")
    sh(home, "qemu-img convert -O qcow2 raw big.qcow2; rm raw")
    with (home / "big.qcow2").open("rb") as file:
        copy = cloud.lab.sandbox.ssh_command("n1", ["dd", "of=/root/big", "bs=1M", "conv=fsync"])
        subprocess.run(copy, stdin=file, check=True, capture_output=True)
    os.sync()
    own = timed(cloud.lab.on, "n1", "qemu-img convert -O raw /root/big rbd:images/bench")
    began = time.monotonic()
    with start(cloud, "images", "add", str(home / "big.qcow2"), "--user", "none") as bob:
        memory, seconds = peak_megabytes(bob), time.monotonic() - began
        ident = json.load(bob.stdout)["added"]["id"]
    used = json.loads(cloud.lab.on("n1", f"rbd du --format json images/{ident}"))
    used = sum(each["used_size"] for each in used["images"])
    print(
        f"{megabytes} MB in a 50 GB disk: qemu-img {own:.1f} s, Bob {seconds:.1f} s, speed "
        f"{own / seconds:.2f} (goal 0.8); {memory} MB of memory; {used >> 20} MB stored"
    )
    cloud.lab.on("n1", "rbd rm --no-progress images/bench; rm /root/big")
    cloud.bob("images", "rm", ident, "--yes")


def measure(cloud: Cloud, key: str) -> None:
    launch(cloud, key)
    for disk in (1, 50):
        snapshots(cloud, key, disk)
    for megabytes in (256, 2048):
        upload(cloud, Path(key).parent, megabytes)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, given_or_new("bench-vms") as made:
        measure(made, new_key(Path(directory)))
