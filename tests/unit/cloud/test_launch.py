"""`bob launch`, `bob vm` and `bob images add` with OpenStack's client, on a small fake cloud."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from bob import keys
from bob.actions import worker
from bob.cloud import __main__ as on_host
from bob.cloud import connection, defaults, guest, networks
from bob.cloud.defaults import Site, Size
from bob.errors import Temporary, UsageError
from bob.state.operator_context import inventory_content
from bob.vms import first_use, guest_ssh, launch, machines
from bob.vms.session import Session
from bob.vms.ssh_key import own_key
from bob.waiting import wait_for
from inventory.model import VmNetwork
from inventory.values import AddressRange
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.fake_openstack import FakeOpenStack, serving
from tests.fakes.sim_clock import SimClock
from tests.unit.cloud.conftest import HOST, SITE
from tests.unit.cloud.speaking import said
from tests.unit.commands import operator_world

READY = first_use.ready  # the fixture replaces it


@pytest.mark.parametrize("datapath", ["system", "netdev"])
def test_the_network_is_made_by_what_inventory_and_hosts_say(datapath: str) -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    host = {
        "name": "n1", "gateway": "10.77.0.254", "resolvers": ["10.77.0.2"], "datapath": datapath,
    }  # fmt: skip
    consul.kv.put(f"{keys.COMPUTE_HOSTS}n1", json.dumps(host))
    context: Any = SimpleNamespace(consul=lambda: consul)
    inventory = operator_world.cluster()

    def know(free: str) -> None:
        found = AddressRange.parse(free) if free else None
        ours = inventory.model_copy(update={"free_addresses": found})
        record = {"inventory": json.loads(inventory_content(ours))}
        consul.kv.put(keys.CLUSTER_KEY, json.dumps(record))

    with serving(FakeOpenStack()) as made, connection.connected(made.login) as client:
        know("")
        with pytest.raises(UsageError, match="are set aside for VMs"):
            READY(context, client, print)
        assert made.there["networks"] == {}
        know("10.77.0.100-149")
        assert READY(context, client, print)[1] == (datapath == "netdev")
        (subnet,) = made.there["subnets"].values()
        assert subnet["allocation_pools"] == [{"start": "10.77.0.101", "end": "10.77.0.149"}]
        assert subnet["gateway_ip"] == "10.77.0.254"
        assert subnet["dns_nameservers"] == ["10.77.0.2"]
        know("10.77.0.100-199")
        READY(context, client, print)
        assert subnet["allocation_pools"] == [{"start": "10.77.0.101", "end": "10.77.0.199"}]


def test_a_vlan_in_the_inventory_takes_the_place_of_the_flat_network() -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    wanted = VmNetwork.model_validate(
        {"vlan": 20, "subnet": "192.168.20.0/24", "range": "192.168.20.50-99"}
    )
    cluster = operator_world.cluster().model_copy(update={"vm_network": wanted})
    record = {"inventory": json.loads(inventory_content(cluster))}
    consul.kv.put(keys.CLUSTER_KEY, json.dumps(record))
    with serving(FakeOpenStack()) as made, connection.connected(made.login) as client:
        for _ in range(2):
            READY(SimpleNamespace(consul=lambda: consul), client, print)
        (network,) = networks.listed(client)
        assert networks.choose(client, cluster, "") == network
    assert (network.name, network.vlan, network.ranges) == ("vms", 20, (wanted.range,))


def test_a_cloud_is_prepared_once_and_follows_the_range_of_the_inventory(
    cloud: FakeOpenStack,
) -> None:
    assert len(cloud.there["networks"]) == len(cloud.there["subnets"]) == 1
    assert {each["name"] for each in cloud.there["flavors"].values()} == {*defaults.SIZES}
    assert cloud.quota == dict.fromkeys(cloud.quota, -1)
    assert cloud.network_quota == dict.fromkeys(cloud.network_quota, -1)
    (subnet,) = cloud.there["subnets"].values()
    assert subnet["gateway_ip"] is None
    assert subnet["enable_dhcp"] is False
    (image,) = cloud.there["images"].values()
    assert (image["status"], image["size"], image["os_admin_user"]) == ("active", 1004, "debian")
    cloud.asked.clear()
    cloud.quota["cores"] = cloud.network_quota["port"] = 64
    longer = Site(SITE.network, SITE.first, IPv4Address("10.0.0.250"))
    with connection.connected(cloud.login) as client:
        defaults.ensure(client)
        defaults.ensure_network(client, SITE)
        defaults.ensure_image(client, print)
        assert cloud.asked == []
        defaults.ensure_network(client, longer)
    assert cloud.asked == [("PUT", f"subnets/{subnet['id']}")]
    assert subnet["allocation_pools"] == [{"start": "10.0.0.201", "end": "10.0.0.250"}]


def test_the_vip_is_reserved_as_a_port_and_left_out_of_the_pool(cloud: FakeOpenStack) -> None:
    wider = Site(SITE.network, IPv4Address("10.0.0.191"), SITE.last, vip=IPv4Address("10.0.0.200"))
    with connection.connected(cloud.login) as client:
        defaults.ensure_network(client, wider)
        defaults.ensure_network(client, wider)
    ((port,), (subnet,)) = (cloud.there[kind].values() for kind in ("ports", "subnets"))
    assert (port["name"], port["fixed_ips"][0]["ip_address"]) == ("bob-vip", "10.0.0.200")
    assert [pool["end"] for pool in subnet["allocation_pools"]] == ["10.0.0.199", "10.0.0.249"]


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


def test_a_host_makes_the_first_image_when_this_machine_cannot(
    cloud: FakeOpenStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.there["images"].clear()
    cloud.add("images", name=defaults.IMAGE, status="queued")  # of an interrupted attempt

    def feed(program: str, order: Sequence[bytes], timeout: float) -> None:
        assert program == "/opt/bob/bin/bob-agent --part bob.cloud"
        monkeypatch.setattr(sys, "stdin", io.StringIO(b"".join(order).decode()))
        assert on_host.main() == 0

    host: Any = SimpleNamespace(name="n1", feed=feed)
    monkeypatch.setenv("BOB_CACHE", "kept")
    monkeypatch.setenv("PATH", os.environ["PATH"])
    monkeypatch.setattr(on_host.logs, "start_daemon", lambda: None)
    monkeypatch.setattr(on_host.apt, "have", lambda programs, say: None)
    with connection.connected(cloud.login) as client:
        defaults.ensure_image_by(client, host, print)
    (image,) = cloud.there["images"].values()
    assert (image["status"], image["size"], image["os_admin_user"]) == ("active", 1004, "debian")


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


def test_somebody_without_a_key_gets_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    notes: list[str] = []
    key = own_key(None, tmp_path, notes.append)
    assert key.file == tmp_path / ".ssh/id_ed25519"
    assert notes == [f"generating an SSH key: {key.file}"]
    assert own_key(None, tmp_path, notes.append) == key
    assert len(notes) == 1


def test_a_key_with_a_passphrase_is_known_to_be_locked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    file = tmp_path / "mine"
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "hidden", "-f", file], check=True)
    for given in (file, file.with_suffix(".pub")):
        key = own_key(given, tmp_path, print)
        assert (key.file, key.obstacle) == (file, "your key needs its passphrase")
    machine = machines.Machine(
        "1", "vm1", "runs", "n1", "10.0.0.201", Size(1, 1, 1), "Debian 13", "debian", ""
    )
    assert guest_ssh.ssh_line(machine, key) == f"ssh -i {file} debian@10.0.0.201"


def add(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], *words: str, code: int = 0
) -> str:
    return said(capsys, "images", "add", *words, code=code)


def test_an_image_is_sent_and_used_also_without_qemu(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    monkeypatch.setattr("bob.vms.images.has_qemu", lambda: False)
    disk = tmp_path / "ubuntu-24.04-arm64.img"
    disk.write_bytes(b"QFI\xfb" + bytes(5000))
    assert "Added the image ubuntu-24.04-arm64 (qcow2, user ubuntu)." in add(
        cloud, capsys, str(disk)
    )
    assert "image ubuntu-24.04-arm64 already exists" in add(cloud, capsys, str(disk), code=2)
    text = said(capsys, "launch", "--image", "ubuntu-24.04-arm64", code=2)
    assert "for aarch64, but the hosts are x86_64" in text
    assert "its sha256 is" in add(
        cloud, capsys, str(disk), "--name", "other", "--sum", "0" * 64, code=1
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "is empty"),
        (b"\xfd7zXZ\0", "is truncated"),
        (b"<!DOCTYPE html>", "is a web page"),
        (b"hello", "is not a bootable disk"),
    ],
)
def test_what_is_no_disk_is_refused_before_the_cloud_is_asked(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, content: bytes, message: str
) -> None:
    (tmp_path / "disk.img").write_bytes(content)
    assert message in said(capsys, "images", "add", str(tmp_path / "disk.img"), code=2)


def test_an_image_is_fetched_from_an_address(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str]
) -> None:
    missing: Sequence[str] = (f"{cloud.url}/nothing/disk.qcow2",)
    assert "the server returned 404" in add(cloud, capsys, *missing, code=2)
    assert "is not a supported URL" in add(cloud, capsys, "ftp://127.0.0.1/disk", code=2)


def test_image_and_network_are_made_while_the_cloud_starts(
    cloud: FakeOpenStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connection.connected(cloud.login) as client:
        client.image.delete_image(defaults.find_image(client, defaults.IMAGE))
    logins: list[dict[str, str]] = []

    def login() -> dict[str, str]:
        logins.append(cloud.login)
        if len(logins) < 3:
            raise UsageError("there is no Keystone yet")
        return cloud.login

    monkeypatch.setattr(first_use, "PREPARE_PAUSE", 0.01)
    monkeypatch.setattr(first_use, "image_by_host", lambda context, cloud, say: None)
    networks: list[Any] = []
    monkeypatch.setattr(first_use, "ready", lambda context, cloud, say: networks.append(context))
    context: Any = SimpleNamespace()
    serving = {"keystone", "glance"}
    monkeypatch.setattr(first_use, "_nodes_of", lambda _, name: {"n1"} if name in serving else ())
    with first_use.preparing(context, login):
        wait_for(lambda: len(logins) == 3, what="an image", deadline=10.0, interval=0.01)
        assert networks == []
        serving.add("compute")
        wait_for(lambda: networks, what="a network", deadline=10.0, interval=0.01)
    assert networks == [context]
    with connection.connected(cloud.login) as client:
        assert defaults.find_image(client, defaults.IMAGE)


def test_a_cloud_that_fails_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    def login() -> dict[str, str]:
        raise UsageError("there is no Keystone yet")

    monkeypatch.setattr(guest, "ensure", lambda say: None)
    monkeypatch.setattr(first_use, "_nodes_of", lambda context, service: {"n1"})
    monkeypatch.setattr(first_use, "PREPARE_PAUSE", 0.01)
    with pytest.raises(Temporary), first_use.preparing(Any, login):
        raise Temporary("no service starts")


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
