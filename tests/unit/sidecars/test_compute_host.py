"""The units that run VMs on a host: what each reads, and when it starts anew."""

from __future__ import annotations

import configparser
import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from bob.services.catalogue import own_catalogue
from bob.storage.files import client_config
from bob.storage.record import Storage
from sidecars.compute import host
from sidecars.compute.host import clean, rarely, with_storage
from sidecars.compute.hypervisor import SETTINGS, setting, with_settings
from sidecars.compute.units import (
    COMPUTE,
    MACS,
    ROUTING,
    SWITCH,
    WIRE,
    Host,
    units,
    version_of,
)
from sidecars.compute.wire import filters
from sidecars.runtime.consul import Unreachable
from tests.fakes.sim_clock import SimClock

HOST = Host("n1", "10.0.0.11", "", kvm=True, datapath="system")
ROOT = Path("/images/1")
CONFIG = {
    "nova.conf": "a",
    "neutron.conf": "b",
    "wire.py": "c",
    "switch.py": "",
    "router.py": "",
    "dhcp.py": "",
    "start.py": "",
    "enter.sh": "d",
}


def versions(
    host: Host = HOST, root: Path = ROOT, *, routes: bool = False, **changed: str
) -> dict[str, str]:
    config = CONFIG | {name.replace("_", "."): text for name, text in changed.items()}
    return {
        name: version_of(text) for name, text in units(host, root, config, routes=routes).items()
    }


@pytest.mark.parametrize(
    ("file", "consul", "found"),
    [
        ("nameserver 127.0.0.1\nnameserver 10.0.0.2\n", ["10.0.0.3"], ("10.0.0.2",)),
        ("nameserver 127.0.0.1\n", ["10.0.0.3", "[fe80::1%eth0]:53"], ("10.0.0.3",)),
        ("search site\n", None, ()),
    ],
)
def test_machines_ask_the_resolvers_of_the_site(
    tmp_path: Path, file: str, consul: list[str] | None, found: tuple[str, ...]
) -> None:
    resolv, agent = tmp_path / "resolv.conf", tmp_path / "consul.json"
    resolv.write_text(file)
    if consul is not None:
        agent.write_text(json.dumps({"recursors": consul}))
    assert host.resolvers((tmp_path / "none", resolv), agent) == found


@pytest.mark.parametrize(
    ("now", "restarted"),
    [
        pytest.param(versions(), set(), id="nothing"),
        pytest.param(versions(nova_conf="x"), {COMPUTE}, id="settings of Nova"),
        pytest.param(versions(neutron_conf="x"), {SWITCH}, id="settings of Neutron"),
        pytest.param(versions(wire_py="x"), {WIRE}, id="the wire"),
        pytest.param(versions(root=Path("/images/2")), {COMPUTE, SWITCH}, id="a new image"),
        pytest.param(
            versions(Host("n1", "10.0.0.11", "eno2", kvm=True, datapath="system")), {WIRE},
            id="a NIC of their own",
        ),
    ],
)  # fmt: skip
def test_only_what_has_changed_starts_anew(now: dict[str, str], restarted: set[str]) -> None:
    before = versions()
    assert len(set(before.values())) == 3
    assert {name for name in now if now[name] != before[name]} == restarted


def test_a_host_that_emulates_has_a_driver_that_stops_what_it_moves() -> None:
    emulates = replace(HOST, kvm=False)
    config = CONFIG | {"emulated.py": "e"}
    assert "emulated.EmulatedDriver" in emulates.settings()["nova-host.conf"]
    found, now = (units(emulates, ROOT, config | {"emulated.py": text}) for text in "ex")
    assert {name for name in now if now[name] != found[name]} == {COMPUTE}
    assert "nova/virt/emulated.py" in found[COMPUTE]


def test_servers_have_routers_that_go_on_without_their_agent() -> None:
    assert not set(ROUTING) & set(versions())
    found = units(HOST, ROOT, CONFIG, routes=True)
    assert set(found) == {WIRE, SWITCH, COMPUTE, *ROUTING}
    assert all("KillMode=process" in found[name] for name in ROUTING)
    before, now = versions(routes=True), versions(routes=True, enter_sh="x")
    assert {name for name in now if now[name] != before[name]} == set(ROUTING)


def test_consul_is_asked_once_a_minute_whether_a_host_became_a_server() -> None:
    time, asked = SimClock(), []
    is_server = rarely(lambda: bool(asked.append(time.now()) or len(asked) > 2), time.now)
    answers = []
    for _ in range(50):
        answers.append(is_server())
        time.advance(3)
    assert asked == [0, 60, 120]
    assert answers.index(True) == 40


def test_an_image_stays_while_a_program_runs_in_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, used, old = (tmp_path / "roots" / name for name in ("now", "used", "old"))
    for root in (now, used, old):
        root.mkdir(parents=True)
    process = tmp_path / "processes" / "7"
    process.mkdir(parents=True)
    (process / "root").symlink_to(used)
    monkeypatch.setattr(host, "ROOTS", tmp_path / "roots")
    monkeypatch.setattr(host, "PROCESSES", tmp_path / "processes")
    clean(now)
    assert (now.exists(), used.exists(), old.exists()) == (True, True, False)


@pytest.mark.parametrize(
    ("address", "tunnel"),
    [("10.0.0.11", "198.18.0.11/15"), ("10.1.0.11", "198.19.0.11/15")],
)
def test_switches_are_numbered_like_their_hosts(address: str, tunnel: str) -> None:
    assert str(Host("n1", address, "", kvm=True, datapath="system").tunnel) == tunnel


def test_vms_begin_on_ceph_where_none_has_its_disk_on_the_host(tmp_path: Path) -> None:
    ceph = client_config(Storage(fsid="f1", mons={"n1": "10.0.0.11"}), "secret")
    assert with_storage(HOST, "", lambda: False, tmp_path) == HOST
    assert with_storage(HOST, ceph, lambda: False, tmp_path) == replace(HOST, storage="f1")
    assert setting(ceph, "key") == "secret"
    nova = replace(HOST, storage="f1").settings()["nova-host.conf"]
    assert "images_type = rbd" in nova
    assert "images_type" not in HOST.settings()["nova-host.conf"]


def test_a_host_with_local_disks_takes_no_vms_once_others_are_on_ceph(tmp_path: Path) -> None:
    ceph = client_config(Storage(fsid="f1", mons={"n1": "10.0.0.11"}), "secret")
    (tmp_path / "vm").mkdir()
    (tmp_path / "vm" / "disk").touch()
    assert with_storage(HOST, ceph, lambda: False, tmp_path) == HOST
    closed = with_storage(HOST, ceph, lambda: True, tmp_path)
    assert closed == replace(HOST, closed=True)
    (tmp_path / "vm" / "disk").unlink()
    assert with_storage(closed, ceph, lambda: True, tmp_path) == replace(HOST, storage="f1")


def test_what_people_have_set_for_libvirt_stays() -> None:
    once = with_settings('unix_sock_group = "mine"\n', b"first")
    assert once.startswith('unix_sock_group = "mine"\n')
    assert once.count(SETTINGS) == 1
    assert with_settings(once, b"first") == once
    later = with_settings(once.replace("machine-id", "smbios") + "more = 1\n", b"renewed")
    assert later != once
    assert later.count(SETTINGS) == later.count("more = 1") == 1


def test_vms_are_known_by_the_addresses_that_neutron_gives_them() -> None:
    assert f"base_mac = {MACS}:" in own_catalogue().text("neutron", "templates/neutron.conf")
    words = " ".join(filters("eth0", "02:00:00:00:00:01", MACS, HOST.tunnel)[1])
    assert "match u16 0xfab0 0xffff at -14 match u8 0xb0 0xff at -12" in words


def test_nova_leaves_the_cpu_check_of_a_migration_to_libvirt() -> None:
    nova = configparser.ConfigParser(strict=False, interpolation=None)
    nova.read_string(HOST.settings()["nova-host.conf"])
    assert nova["workarounds"].getboolean("skip_cpu_compare_on_dest")


def test_the_wiring_follows_the_inventory_unless_consul_is_away() -> None:
    daemon = object.__new__(host.ComputeHost)
    daemon._host, daemon._inventory_index, daemon._records = HOST, 0, Mock()
    daemon._records.node.return_value = {"vm_nic": "eno2", "vm_nic_vlan": 10}
    daemon._records.inventory_index.side_effect = [Unreachable(), 7, 7]
    wires = []
    for _ in range(3):
        daemon._follow_inventory()
        wires.append(daemon._host.wire.partition(" --vms")[0])
    assert wires == ["--address 10.0.0.11", *["--nic eno2 --mtu 1500 --lan-vlan 10"] * 2]
    assert daemon._records.node.call_count == 1
