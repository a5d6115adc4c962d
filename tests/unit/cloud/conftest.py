from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from types import SimpleNamespace

import pytest

from bob import keys
from bob.cloud import connection, defaults, guest, networks
from bob.cloud.defaults import Site
from bob.commands import _cloud
from bob.machine.programs import Ended
from bob.state.operator_context import inventory_content
from bob.storage import gate
from bob.vms import first_use, guest_ssh, launch, machines
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.fake_openstack import FakeOpenStack, serving
from tests.fakes.sim_clock import SimClock
from tests.unit.commands import operator_world

SITE = Site(IPv4Network("10.0.0.0/24"), IPv4Address("10.0.0.201"), IPv4Address("10.0.0.249"))
HOST = {"VCPU": (4, 1), "MEMORY_MB": (8192, 1024), "DISK_GB": (100, 10)}


@pytest.fixture
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeOpenStack]:
    """A cloud of two hosts as `bob deploy cloud` leaves it; virtual machines answer at once."""
    home, disk = tmp_path / "home", tmp_path / "disk.qcow2"
    (home / ".ssh").mkdir(parents=True)
    disk.write_bytes(b"QFI\xfb" + bytes(1000))
    key = home / ".ssh" / "id_ed25519"
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-C", "me", "-f", key], check=True)
    monkeypatch.setattr(Path, "home", lambda: home)
    monkeypatch.setattr(guest, "ensure", lambda say, version="": disk)
    monkeypatch.setenv("BOB_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("HOME", str(home))
    for module in (guest_ssh, machines):
        monkeypatch.setattr(module, "attempt", lambda *_, **__: Ended(0, "", ""))
    monkeypatch.setattr(launch, "LOOK_SECONDS", 0.01)
    monkeypatch.setattr(launch, "HOSTS_SECONDS", 0.05)
    monkeypatch.setattr(connection, "PAUSE_SECONDS", 0.01)
    consul = FakeConsul(ConsulState(SimClock()))
    record = {"inventory": json.loads(inventory_content(operator_world.cluster()))}
    consul.kv.put(keys.CLUSTER_KEY, json.dumps(record))
    context = SimpleNamespace(cluster="c1", consul=lambda: consul, management=lambda: consul)
    with serving(FakeOpenStack(hosts={"n1": dict(HOST), "n2": dict(HOST)})) as made:
        monkeypatch.setattr(_cloud, "load_context", lambda cluster: context)
        monkeypatch.setattr(_cloud, "login", lambda context: made.login)
        monkeypatch.setattr(gate, "check_storage", lambda context: False)
        monkeypatch.setattr(
            first_use, "ready", lambda context, cloud, say: (networks.listed(cloud), True)
        )
        with connection.connected(made.login) as client:
            defaults.ensure(client)
            defaults.ensure_network(client, SITE)
            defaults.ensure_image(client, print)
        yield made
