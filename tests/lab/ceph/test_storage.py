"""Storage on emulated hosts: from nothing, through the loss of hosts, with all that was written."""

from __future__ import annotations

import hashlib
import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from bob.sandbox import lifecycle
from bob.sandbox.equipment import Equipment
from bob.storage.steps import NAMES
from tests.lab.harness import DEGRADED, LONG, Factory, Lab, await_none, power
from tests.lab.nova.nova_layers import installed

BUILD_SECONDS = 1800.0
NODES = ("n1", "n2", "n3", "n4")
# In `make test`, the journey has Ceph and the loss of a host.
pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(2 * BUILD_SECONDS)]


@pytest.fixture(scope="module")
def lab(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    # The tests of the cloud have Ceph on Debian 12.
    like = Equipment(debian="trixie", spare_drive=True)
    packages = installed("ceph", NAMES, print, like.recipe)
    like = replace(like, layers=(str(packages),))
    made = Lab(sandbox_factory("ceph", len(NODES), like), tmp_path_factory.mktemp("state"))
    made.init()
    made.bob("deploy", "ceph", "--yes", seconds=BUILD_SECONDS)
    yield made


def storage(lab: Lab) -> dict[str, Any]:
    """What `bob storage status` says, whether it is well or not."""
    words = ("storage", "status", "-o", "json", "--cluster", lab.sandbox.name)
    asked = subprocess.run(
        lab.command(*words), capture_output=True, text=True, env=lab.environment, timeout=LONG,
        check=False,
    )  # fmt: skip
    assert asked.returncode in (0, DEGRADED), asked.stderr
    found: dict[str, Any] = json.loads(asked.stdout)
    return found


def await_well(lab: Lab, hosts: int = 0) -> None:
    """Until nothing is missing, and so many hosts hold data."""

    began = time.time()

    def troubles() -> list[str]:
        try:
            found = storage(lab)
        except AssertionError as error:  # after a power cut the servers need a moment
            return [str(error)]
        if found["seen"] < began:
            return ["the report is from before"]
        left = [each["what"] for each in found["troubles"]]
        holders = [host["name"] for host in found["hosts"] if host["working"]]
        few = [f"only {holders} hold data"] if len(holders) < hosts else []
        return left + few + ([found["repairs"]] if found["repairs"] else [])

    await_none(troubles, "the storage is not well", 2 * LONG, interval=3.0)


def write(lab: Lab, node: str, image: str) -> str:
    """Write an image from a host; the checksum of what is in it."""
    make = f"head -c 20000000 /dev/urandom > /tmp/{image} && rbd import /tmp/{image} vms/{image}"
    lab.on(node, make)
    return lab.on(node, f"sha256sum < /tmp/{image}").split()[0]


def read(lab: Lab, node: str, image: str) -> str:
    return lab.on(node, f"rbd export vms/{image} - | sha256sum").split()[0]


def test_a_host_without_power_costs_no_data_and_stops_nobody(lab: Lab) -> None:
    assert storage(lab)["may_fail"] == "any one host may fail"
    before = write(lab, "n1", "before")
    assert before != hashlib.sha256(b"").hexdigest()
    power(lab.sandbox, ["n3"], "off")
    assert read(lab, "n2", "before") == before
    meanwhile = write(lab, "n2", "meanwhile")

    def missed() -> list[str]:
        found = [each["what"] for each in storage(lab)["troubles"]]
        return [] if any(what.startswith("n3: no OSD") for what in found) else [str(found)]

    await_none(missed, "nobody misses the disks of n3", LONG)
    power(lab.sandbox, ["n3"], "on")
    await_well(lab)
    assert [read(lab, "n3", name) for name in ("before", "meanwhile")] == [before, meanwhile]


def test_it_comes_back_when_all_power_was_lost(lab: Lab) -> None:
    written = write(lab, "n1", "cut")
    power(lab.sandbox, NODES, "off")
    power(lab.sandbox, NODES, "on")
    await_well(lab)
    assert read(lab, "n2", "cut") == written
    lab.sound()


def disks(lab: Lab, node: str) -> dict[str, dict[str, Any]]:
    words = ("disk", "ls", node, "-o", "json", "--cluster", lab.sandbox.name)
    return {disk["name"]: disk for disk in json.loads(lab.bob(*words).stdout)["disks"]}


def test_an_osd_finds_its_disk_by_label_and_is_restarted_after_a_clean_exit(lab: Lab) -> None:
    """After a reboot its link leads to another disk; a flapping OSD exits with code 0."""
    number = disks(lab, "n2")["vdb"]["osd"].removeprefix("osd.")
    block, unit = f"/var/lib/ceph/osd/ceph-{number}/block", f"ceph-osd@{number}"
    lab.on("n2", f"ln -sfn /dev/vdc {block} && systemctl kill {unit}")

    def wrong() -> list[str]:
        found = lab.on("n2", f"readlink {block}; systemctl is-active {unit} || true").split()
        return [] if found == ["/dev/vdb", "active"] else found

    await_none(wrong, "the OSD is not back", LONG, interval=1.0)
    await_well(lab)
    assert disks(lab, "n2")["vdc"]["state"] == "empty"


def await_purged(lab: Lab, left: int) -> None:
    def surplus() -> list[str]:
        return lab.on("n1", "ceph osd ls").split()[left:]

    await_none(surplus, "retired OSDs are not purged", LONG, interval=3.0)


def states(lab: Lab, node: str) -> list[str]:
    return [disks(lab, node)[name]["state"] for name in ("vdb", "vdc")]


def test_a_disk_is_drained_before_it_is_erased(lab: Lab) -> None:
    """n1 is in the same zone, and takes its data."""
    written = write(lab, "n1", "kept")
    lab.bob("disk", "replace", "n4:vdb", "--yes", seconds=BUILD_SECONDS)
    assert states(lab, "n4") == ["empty", "storage"]
    await_well(lab)
    assert read(lab, "n2", "kept") == written


@pytest.mark.parametrize(("node", "dead"), [("n2", False), ("n3", True)])
def test_a_disk_that_cannot_be_drained_is_left_as_it_is(lab: Lab, node: str, dead: bool) -> None:
    """It is the only one of its zone. It is purged when the new disk has its data."""
    written, old = write(lab, "n1", node), disks(lab, node)["vdb"]
    if dead:
        unit = f"ceph-osd@{old['osd'].removeprefix('osd.')}"
        lab.on(node, f"systemctl stop {unit}; echo junk | dd of=/dev/vdb conv=fsync")
    start = lab.on(node, "head -c 60 /dev/vdb | sha256sum")
    lab.patiently("disk", "replace", f"{node}:vdb", "--yes")
    await_well(lab)
    await_purged(lab, len(NODES))
    assert lab.on(node, "head -c 60 /dev/vdb | sha256sum") == start
    assert disks(lab, node)["vdc"]["state"] == "storage"
    assert read(lab, "n1", node) == written


def test_monitors_are_rebuilt_from_the_disks_of_reinstalled_hosts(lab: Lab, tmp_path: Path) -> None:
    written, file, secret = write(lab, "n1", "reborn"), tmp_path / "backup", tmp_path / "secret"
    secret.write_text("correct horse battery staple")
    secret.chmod(0o600)
    lab.bob("backup", str(file), "--passphrase-file", str(secret))
    later = write(lab, "n1", "after-the-backup")
    power(lab.sandbox, NODES, "off")
    for node in NODES:
        lifecycle.reinstall(lab.sandbox, lab.sandbox.node(node), print)
    lab.init()
    accepted = ("--accept", "data-loss", "--yes")
    lab.bob("restore", str(file), "--passphrase-file", str(secret), *accepted)
    lab.bob("storage", "recover", "--yes", seconds=BUILD_SECONDS)
    await_well(lab, hosts=len(NODES))
    assert [read(lab, "n2", name) for name in ("reborn", "after-the-backup")] == [written, later]


def test_a_server_that_is_gone_for_good_is_replaced_and_comes_back_bare(lab: Lab) -> None:
    """It has a monitor and a disk, and remembers both: what it kept must not count any more."""
    written = write(lab, "n1", "long")
    (used,) = (name for name, disk in disks(lab, "n3").items() if disk["osd"])
    lab.sound()  # not only the storage: a server that has just come back has no vote yet
    power(lab.sandbox, ["n3"], "off")
    lab.await_missed("n3")
    accepted = ("--accept", "not-wiped", "--accept", "zone-spread")
    lab.patiently("remove-node", "n3", "--yes", *accepted)
    await_well(lab)
    await_purged(lab, len(NODES) - 1)
    power(lab.sandbox, ["n3"], "on")
    lab.patiently("add-node", "n3", "-f", str(lab.inventory), "--yes")
    assert disks(lab, "n3")[used]["state"] == "data", "nobody has named it"
    lab.patiently("deploy", "ceph", "--wipe", "n3:vdb", "--wipe", "n3:vdc", "--yes")
    await_well(lab, hosts=len(NODES))
    assert read(lab, "n1", "long") == written


def test_storage_survives_the_loss_of_most_servers(lab: Lab) -> None:
    written = write(lab, "n1", "most")
    servers = {node["name"] for node in lab.sound()["nodes"] if node["server"]}
    _, *lost = sorted(servers)
    power(lab.sandbox, lost, "off")
    lab.bob("recover-quorum", "--yes", "--accept", "quorum-loss", seconds=BUILD_SECONDS)
    accepted = ("--accept", "not-wiped", "--accept", "zone-spread", "--accept", "storage")
    for name in lost:
        lab.patiently("remove-node", name, "--yes", *accepted)
    left = next(name for name in NODES if name in servers and name not in lost)
    assert read(lab, left, "most") == written
    power(lab.sandbox, lost, "on")
    lab.patiently("add-node", *lost, "-f", str(lab.inventory), "--yes")
    lab.patiently("storage", "purge", "--yes", "--accept", "data-loss")
    lab.patiently("deploy", "ceph", *(f"--wipe={name}:vdb" for name in lost), "--yes")
    await_well(lab, hosts=len(NODES))
    assert read(lab, left, "most") == written
