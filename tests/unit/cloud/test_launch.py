"""`bob launch` and `bob vm` with OpenStack's client, on a small fake cloud."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from bob.actions import worker
from bob.cloud import connection, defaults, guest
from bob.cloud.defaults import Size
from bob.errors import UsageError
from bob.vms import first_use, launch, machines
from bob.vms.session import Session
from tests.fakes.fake_openstack import FakeOpenStack
from tests.unit.cloud.conftest import HOST, SITE
from tests.unit.cloud.speaking import said


def test_without_a_word_a_machine_starts_and_its_ssh_line_is_printed(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str]
) -> None:
    text = said(capsys, "launch")
    assert "vm1: Debian 13, 1 core, 2 GiB, 10 GiB, your key id_ed25519.pub" in text
    assert "vm1 is running on n1 and is reachable at 10.0.0.201." in text
    assert text.endswith(" ssh debian@10.0.0.201")
    (server,) = cloud.there["servers"].values()
    assert server["config_drive"] is True
    assert server["metadata"][guest.FINISHED] == "yes"
    assert server["security_groups"] == [{"name": "default"}, {"name": "ssh-and-ping"}]
    assert len(cloud.there["flavors"]) == len(defaults.SIZES)


def test_a_machine_is_awaited_while_nova_does_not_answer(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str]
) -> None:
    cloud.away = 2
    assert "ssh debian@" in said(capsys, "launch")


def test_several_of_another_size_with_a_port_and_a_script(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    script = tmp_path / "setup"
    script.write_text("#!/bin/sh\necho hello\n")
    words = "launch web --count 2 --cores 2 --memory 512MB --disk 5 --open 80 -o json --user-data"
    view = json.loads(said(capsys, *words.split(), str(script)))
    assert [each["name"] for each in view["machines"]] == ["web1", "web2"]
    assert {each["tried"] for each in view["machines"]} == {True}
    server = next(iter(cloud.there["servers"].values()))
    assert server["flavor"] == {"vcpus": 2, "ram": 512, "disk": 5}
    assert server["user_data"] == "IyEvYmluL3NoCmVjaG8gaGVsbG8K"
    groups = {each["name"]: each for each in cloud.there["security-groups"].values()}
    rules = groups["ssh-and-ping-80"]["security_group_rules"]
    assert {each["port_range_min"] for each in rules} == {None, 22, 80}


def test_machines_are_listed_shown_and_removed(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str]
) -> None:
    assert "Start one: bob launch" in said(capsys, "vm", "ls")
    said(capsys, "launch", "--count", "2")
    assert "vm2 running n2 10.0.0.202 1 core, 2 GiB, 10 GiB Debian 13" in said(capsys, "vm", "ls")
    assert "address 10.0.0.201" in said(capsys, "vm", "show", "vm1")
    assert said(capsys, "vm", "console", "vm1") == "login:"
    assert "Available: vm1, vm2" in said(capsys, "vm", "rm", "vm3", "--yes", code=2)
    assert "Add --yes" in said(capsys, "vm", "rm", "vm1", code=2)
    assert said(capsys, "vm", "rm", "vm1", "vm2", "--yes") == "vm1, vm2 deleted."
    assert cloud.there["servers"] == {}


def test_a_failed_deletion_is_repeated_and_then_reported(cloud, capsys, monkeypatch):
    monkeypatch.setattr(machines, "RETRY_SECONDS", 0.0)
    monkeypatch.setattr(machines, "DELETIONS", 2)
    said(capsys, "launch")
    cloud.failing_deletions = 3
    assert "cannot delete vm1: Neutron is down" in said(capsys, "vm", "rm", "vm1", "--yes", code=1)
    assert said(capsys, "vm", "rm", "vm1", "--yes") == "vm1 deleted."
    assert (cloud.failing_deletions, cloud.there["servers"]) == (0, {})


QUOTA = "Quota exceeded for cores: Requested 1, but already used 20 of 20 cores"


@pytest.mark.parametrize(
    ("words", "change", "code", "message"),
    [
        ("--memory 64GB", {}, 2,
            "no host is large enough: 64 GiB requested, and the largest, n1, has 8 GiB"),
        ("--memory 8GB", {}, 1, "n1 has 7.0 GiB of memory left; n2 has 7.0 GiB of memory left"),
        ("", {"hosts": {"n1": HOST | {"state": "down"}}}, 1, "2 GiB, 10 GiB: n1 is down"),
        ("", {"hosts": {}}, 1, "the cloud has no compute host"),
        ("", {"hosts": {"n1": HOST | {"arch": "aarch64"}}}, 2, "but the hosts are aarch64"),
        ("", {"used": 49}, 1, "no address is left for VMs"),
        ("--count 2", {"used": 48}, 1, "only 1 of 49 addresses are left"),
        (
            "", {"refuse": {"servers": (403, {"forbidden": {"code": 403, "message": QUOTA}})}}, 1,
            "the project's quota for cores is exceeded: 20 of 20 are used",
        ),
        (
            "", {"refuse": {"servers": (500, {"computeFault": {"message":
                "Unexpected API Error. <class 'neutronclient.common.exceptions.ServiceUnavailable'>"
            }})}}, 1, "an OpenStack service cannot reach another one",
        ),
        ("", {"fault": "No valid host was found."}, 1,
            "vm1 failed to start: the scheduler found no valid host"),
        ("", {"interrupted": True}, 1, "nova-compute probably restarted during the build"),
        ("--image nonesuch", {}, 2, "Available: Debian 13. To add one: bob images add FILE"),
        ("--network nonesuch", {}, 2, "Available: lan."),
        ("--memory much", {}, 2, "--memory 'much' is not a size"),
        ("Web_1", {}, 2, "'Web_1' is not a valid VM name"),
        ("--open 70000", {}, 2, "--open 70000 is not a port"),
        ("--key /nowhere/id", {}, 2, "cannot read the key /nowhere/id: No such file"),
        ("--user-data /etc/hostname", {}, 2, "not cloud-init user data"),
    ],
)  # fmt: skip
def test_what_is_in_the_way_is_said_with_a_cure_and_nothing_is_left(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], words: str, change: dict[str, Any],
    code: int, message: str,
) -> None:  # fmt: skip
    for name, value in change.items():
        setattr(cloud, name, value)
    for number in range(change.get("used", 0)):
        cloud.add("ports", fixed_ips=[{"ip_address": str(SITE.first + number)}])
    text = said(capsys, "launch", *words.split(), code=code)
    assert message in text
    assert "hint:" in text
    assert cloud.there["servers"] == {}


def test_the_console_builds_no_image(cloud):
    cloud.there["images"].clear()
    given = {
        "size": (1, 512, 4), "name": "web", "key": "", "network": "", "user_data": "", "ports": [],
        "apart": "", "image": "",
    }  # fmt: skip
    with connection.connected(cloud.login) as client, pytest.raises(UsageError, match="no image"):
        worker.call(Session(client, None, print, print), "launch", given)


@pytest.mark.parametrize(("name", "builds"), [("", 1), (defaults.IMAGE, 1), ("other", 0)])
def test_a_host_builds_the_image_only_for_a_vm_that_needs_it(cloud, monkeypatch, name, builds):
    asked = []
    monkeypatch.setattr(first_use, "image_by_host", lambda *_: asked.append(name))
    cloud.add("images", name="other", status="active", visibility="public")
    with connection.connected(cloud.login) as client:
        found = Session(client, SimpleNamespace(), print, print).image(name, Size(1, 512, 4))
    assert (found.name, len(asked)) == (name or defaults.IMAGE, builds)


def test_a_cloud_keeps_the_image_that_it_began_with_and_can_get_the_other(cloud):
    cloud.there["images"].clear()
    with connection.connected(cloud.login) as client:
        names = ("debian 12", "", "Debian 13", "")
        found = [launch.wanted_image(client, name, Size(1, 512, 4), print) for name in names]
    assert [each.os_version for each in found] == ["12", "12", "13", "12"]


def test_a_name_that_is_taken_is_refused() -> None:
    assert launch.free_names("", 2, {"vm1", "vm3"}) == ("vm2", "vm4")
    assert launch.free_names("web", 1, {"vm1"}) == ("web",)
    with pytest.raises(UsageError, match="the VM vm1 already exists"):
        launch.free_names("vm1", 1, {"vm1"})


def test_hosts_of_a_new_cloud_tell_late_how_large_they_are(
    cloud: FakeOpenStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    known, nothing = launch.room.look, Size(0, 0, 0)
    answers = iter([(), (launch.room.Room("n1", nothing, nothing),)])
    monkeypatch.setattr(launch, "HOSTS_SECONDS", 10.0)
    monkeypatch.setattr(launch.room, "look", lambda client: next(answers, None) or known(client))
    with connection.connected(cloud.login) as client:
        assert [each.host for each in launch._rooms(client)] == ["n1", "n2"]


def test_a_whole_machine_is_no_host(cloud: FakeOpenStack) -> None:
    cloud.hosts["rack1"] = {"CUSTOM_METAL": (1, 0)}
    with connection.connected(cloud.login) as client:
        assert [each.host for each in launch.room.look(client)] == ["n1", "n2"]
