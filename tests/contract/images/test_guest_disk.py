"""The disk for virtual machines starts on an emulated computer, and its owner can log in."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from bob.cloud import guest
from bob.cloud.defaults import Size
from bob.vms import guest_ssh
from bob.vms.machines import Machine
from bob.vms.ssh_key import Key, own_key
from bob.waiting import wait_for

pytestmark = [
    pytest.mark.full,
    pytest.mark.services,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(os.geteuid() != 0, reason="packages are installed as root"),
]
UUID = "83679162-1378-4288-a2d4-70e13ec132aa"
MAC = "fa:16:3e:12:34:56"
# A computer of qemu's own small network, as Nova describes one of a network without DHCP.
NETWORK = {
    "links": [{"id": "tap1", "type": "ovs", "mtu": 1450, "ethernet_mac_address": MAC}],
    "networks": [{
        "id": "network0", "type": "ipv4", "link": "tap1", "ip_address": "10.0.2.15",
        "netmask": "255.255.255.0", "services": [{"type": "dns", "address": "10.0.2.3"}],
        "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "10.0.2.2"}],
    }],
    "services": [{"type": "dns", "address": "10.0.2.3"}],
}  # fmt: skip
# Whether the NIC leaves checksums to hardware.
OFFLOADED = """
import array, fcntl, socket, struct
value = array.array("I", [0x16, 9])
request = struct.pack("16sP", socket.if_nameindex()[1][1].encode(), value.buffer_info()[0])
fcntl.ioctl(socket.socket(), 0x8946, request)
print(value[1])
"""
SCRIPT = "#!/bin/sh\necho done > /run/user-data\n"


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def configuration_drive(folder: Path, public: str, network: Mapping[str, Any]) -> Path:
    """What Nova writes, on another file system."""
    latest = folder / "content/openstack/latest"
    latest.mkdir(parents=True)
    names = {"uuid": UUID, "name": "vm1", "hostname": "vm1.novalocal", "launch_index": 0}
    keys, meta = {"me": public}, {guest.FINISHED: "yes"}
    (latest / "meta_data.json").write_text(json.dumps({**names, "public_keys": keys, "meta": meta}))
    (latest / "network_data.json").write_text(json.dumps(network))
    (latest / "user_data").write_text(SCRIPT)
    drive = folder / "config.img"
    make = ("mke2fs", "-q", "-t", "ext2", "-L", "config-2", "-d", folder / "content", drive, "1M")
    subprocess.run(make, check=True)
    return drive


@pytest.fixture(
    params=[("13", NETWORK), ("13", {}), ("12", NETWORK)], ids=["static", "dhcp", "debian-12"]
)
def computer(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[Machine, Key, bool]]:
    """One that has just been switched on, and whether its drive names an address.

    It reaches nothing but the connection to its SSH.
    """
    version, described = request.param
    base = guest.ensure(print, version)
    key = own_key(None, tmp_path, print)
    drive = configuration_drive(tmp_path, key.public, described)
    disk, port = tmp_path / "disk", free_port()
    subprocess.run(
        ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "qcow2", "-b", base, disk, "3G"],
        check=True,
    )
    known = ("-p", str(port), "-o", f"UserKnownHostsFile={tmp_path / 'known'}")
    monkeypatch.setattr(guest_ssh, "SSH", (*guest_ssh.SSH, *known))
    network = f"user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:{port}-:22"
    started = subprocess.Popen([
        "qemu-system-x86_64", "-accel", "tcg", "-m", "512", "-smp", "1", "-uuid", UUID,
        "-display", "none", "-monitor", "none", "-serial", f"file:{tmp_path / 'console'}",
        "-drive", f"file={disk},if=virtio",
        "-drive", f"file={drive},if=virtio,format=raw,readonly=on",
        "-netdev", network, "-device", f"virtio-net-pci,netdev=net,mac={MAC}",
    ])  # fmt: skip
    size, image = Size(1, 512, 3), f"Debian {version}"
    try:
        machine = Machine(UUID, "vm1", "runs", "here", "127.0.0.1", size, image, guest.USER, "")
        yield machine, key, bool(described)
    finally:
        started.kill()
        started.wait()


def test_its_owner_logs_in_and_cloud_init_does_the_rest(
    computer: tuple[Machine, Key, bool],
) -> None:
    machine, key, described = computer
    began = time.monotonic()
    assert guest_ssh.await_login(machine, key, lambda text: None)
    print(f"\nfrom power on to a login: {time.monotonic() - began:.0f} s")

    def on(command: str) -> str:
        login = (*guest_ssh.SSH, "-i", str(key.file), f"{machine.user}@{machine.address}")
        return subprocess.run([*login, command], capture_output=True, text=True).stdout.strip()

    assert on("hostname") == "vm1"
    assert on("sudo -n id -u") == "0"
    assert "10.0.2.15" in on("hostname -I")
    # qemu's own DHCP server names no way out of a network that has none.
    assert ("10.0.2.2 " in on("ip -4 route show default")) == described
    assert on(f"python3 -c '{OFFLOADED}'") == "0"
    known = on("cat /etc/ssh/ssh_host_*.pub")
    wait_for(
        lambda: on("cat /run/user-data") == "done",
        what="the script of the owner was carried out", deadline=600, interval=5,
    )  # fmt: skip
    assert int(on("df --output=size -BM / | tail -n 1").rstrip("M")) > 2500
    assert on("cat /etc/ssh/ssh_host_*.pub") == known
    assert on("systemctl --failed --no-legend") == ""
