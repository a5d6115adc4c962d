"""A cloud of three hosts by the commands of the README: virtual machines answer, and come back."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.clouds import BUILD_SECONDS, SMALL, Cloud, said
from tests.lab.harness import LONG, await_true, power

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
BOOTED = "cat /proc/sys/kernel/random/boot_id"


@pytest.fixture(scope="module")
def machines(cloud: Cloud, key: str) -> Iterator[list[dict[str, Any]]]:
    words = ("launch", "--count", "2", "--key", key, *SMALL, "-o", "json")
    found: list[dict[str, Any]] = json.loads(cloud.bob(*words))["machines"]
    yield found
    # They would take the processor from the next tests.
    cloud.bob("vm", "rm", *(machine["name"] for machine in found), "--yes")


def await_same_boot(machine: dict[str, Any], key: str, boot: str) -> None:
    await_true(
        lambda: said(machine, key, BOOTED) == boot,
        what=f"{machine['name']} answers, and has not started anew", deadline=LONG,
    )  # fmt: skip


def test_they_reach_each_other_and_the_hosts(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    assert len({machine["host"] for machine in machines}) > 1
    hosts = [str(node.addresses["mgmt"]) for node in cloud.lab.sandbox.nodes]
    everybody = [*hosts, *(machine["address"] for machine in machines)]
    ask = "for a in {}; do ping -c 1 -W 5 $a >/dev/null || echo $a; done; echo all"
    for machine in machines:
        assert said(machine, key, ask.format(" ".join(everybody))) == "all"


def test_what_runs_them_restarts_without_them(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    before = [said(machine, key, BOOTED) for machine in machines]
    for node in cloud.lab.sandbox.nodes:
        cloud.lab.on(node.name, "systemctl restart nova-compute bob-vm-switch libvirtd")
    for machine, boot in zip(machines, before, strict=True):
        await_same_boot(machine, key, boot)


def host_of(cloud: Cloud, machine: dict[str, Any]) -> str:
    """Where it runs now."""
    found: str = cloud.asked("vm", "show", machine["name"])["machines"][0]["host"]
    return found


def test_they_leave_a_host_in_maintenance_alive(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    moved, host = machines[0], host_of(cloud, machines[0])
    before = said(moved, key, BOOTED)
    cloud.bob("maintain", host, "--yes")
    try:
        assert host_of(cloud, moved) != host
        await_same_boot(moved, key, before)
    finally:
        cloud.bob("maintain", host, "--off", "--yes")


def test_none_runs_twice_after_the_database_has_gone_back_in_time(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    """Since the backup one VM has moved, and another one was created."""
    moved, host = machines[0], host_of(cloud, machines[0])
    cloud.bob("db", "backup", "--yes")
    cloud.bob("maintain", host, "--yes")
    cloud.bob("maintain", host, "--off", "--yes")
    late = cloud.launch(key)
    cloud.bob("db", "restore", "last", "--yes", "--accept", "data-loss")

    def defined_on(machine: dict[str, Any]) -> list[str]:
        names = (node.name for node in cloud.lab.sandbox.nodes)
        return [n for n in names if machine["id"] in cloud.lab.on(n, "virsh list --all --uuid")]

    assert set(defined_on(moved)) <= {host}
    await_true(lambda: said(moved, key, "hostname"), what="it answers", deadline=2 * LONG)
    assert defined_on(moved) == [host] == [host_of(cloud, moved)]
    for other in {node.name for node in cloud.lab.sandbox.nodes} - {host}:
        assert moved["id"] not in cloud.lab.on(other, "ovs-vsctl list Interface")

    def cures() -> list[str]:
        told = subprocess.run(
            cloud.lab.command("doctor", "-o", "json", "--cluster", cloud.lab.sandbox.name),
            capture_output=True, env=cloud.lab.environment, timeout=LONG, check=False,
        )  # fmt: skip
        findings = json.loads(told.stdout)["findings"]
        return [f["cure"].rpartition(": ")[2] for f in findings if "unknown" in f["subject"]]

    found = await_true(cures, what="the doctor lists it", deadline=LONG, interval=10.0)
    assert len(found) == 3, "the VM, its disk and its config drive"
    for command in sorted(found, key=lambda each: each.startswith("rbd")):
        cloud.lab.on(late["host"], command)
    assert late["id"] not in cloud.lab.on(late["host"], "rbd ls vms")
    assert defined_on(late) == []


def test_they_start_elsewhere_when_their_host_loses_its_power(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    host = host_of(cloud, machines[0])
    write = "echo kept | sudo tee /kept && sudo sync"
    await_true(lambda: said(machines[0], key, write) == "kept", what="a file", deadline=LONG)
    with cloud.without(host):
        await_true(
            lambda: said(machines[0], key, "cat /kept") == "kept",
            what="it answers with its disk", deadline=LONG, interval=2.0,
        )  # fmt: skip
        assert host_of(cloud, machines[0]) != host


def test_they_answer_again_after_a_power_cut(
    cloud: Cloud, machines: list[dict[str, Any]], key: str
) -> None:
    everybody = [node.name for node in cloud.lab.sandbox.nodes]
    power(cloud.lab.sandbox, everybody, "off")
    power(cloud.lab.sandbox, everybody, "on")
    await_true(
        lambda: all(said(machine, key, "hostname") for machine in machines),
        what="all virtual machines answer", deadline=3 * LONG, interval=5.0,
    )  # fmt: skip
