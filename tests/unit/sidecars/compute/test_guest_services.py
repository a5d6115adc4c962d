"""DHCP replies, and the freeze around a snapshot."""

from contextlib import nullcontext
from ipaddress import IPv4Address, IPv4Interface
from types import SimpleNamespace

import pytest

from sidecars.compute import freezes, leases, snapshots
from sidecars.compute.leases import REQUESTED, TYPE

LEASE = leases.Lease(IPv4Interface("10.0.0.1/24"), None, (), 1500)


@pytest.mark.parametrize(
    ("asked", "current", "kind"),
    [
        ({TYPE: leases.DISCOVER}, 0, leases.OFFER),
        ({TYPE: leases.REQUEST, REQUESTED: bytes([10, 0, 0, 1])}, 0, leases.ACK),
        ({TYPE: leases.REQUEST}, "10.0.0.1", leases.ACK),
        ({TYPE: leases.REQUEST, REQUESTED: bytes([10, 0, 0, 9])}, 0, leases.NAK),
        ({}, 0, None),
    ],
)
def test_dhcp_gives_only_the_ports_own_address(asked, current, kind):
    reply = leases.answer(LEASE, asked, IPv4Address(current))

    assert (reply.get(TYPE), leases.ROUTER in reply) == (kind, False)
    assert reply.get(leases.SERVER) != LEASE.address.packed


@pytest.mark.parametrize(
    ("mark", "status", "expected"),
    [
        ("new", "available", "thaw freeze volume root thaw image"),
        ("inherited", "available", "thaw freeze root thaw image"),
        ("new", "error", "thaw freeze volume thaw"),
    ],
)
@pytest.mark.usefixtures("records")
def test_all_disks_are_taken_in_one_freeze_which_always_ends(mark, status, expected):
    done = []

    class Rbd:
        def create_snap(self, name):
            done.append(name)

    class Driver:
        _image_api = SimpleNamespace(get=lambda *_: {"properties": {"bob_snapshot": mark}})
        _volume_api = SimpleNamespace(
            create_snapshot_force=lambda *_: done.append("volume") or {"id": 1, "volume_id": 2},
            get_snapshot=lambda *_: {"status": status},
        )

        def quiesce(self, *_):
            done.append("freeze")

        def unquiesce(self, *_):
            done.append("thaw")

        def snapshot(self, *_):
            Rbd().create_snap("root")
            Rbd().create_snap("image")

    disks = [SimpleNamespace(volume_id="v", device_type=kind) for kind in ("disk", "cdrom")]
    vm = SimpleNamespace(
        uuid="vm",
        system_metadata={"image_bob_snapshot": "inherited"},
        image_meta=None,
        get_bdms=lambda: disks,
    )
    snapshots.freeze_for_snapshots(Driver, Rbd)

    with pytest.raises(OSError, match="is error") if status == "error" else nullcontext():
        Driver().snapshot(None, vm, "image")

    assert done == expected.split()


@pytest.fixture
def records(tmp_path, monkeypatch):
    monkeypatch.setattr(freezes, "DIRECTORY", tmp_path)
    return tmp_path


@pytest.mark.parametrize(("answers", "left"), [(0, []), (1, ["vm"]), (2, ["vm"]), (3, [])])
def test_a_freeze_stays_recorded_until_a_thaw_succeeds(records, answers, left):
    replies = [None] * answers

    def call(*_):
        replies.pop()

    driver = SimpleNamespace(quiesce=call, unquiesce=call)
    with snapshots.frozen(driver, None, SimpleNamespace(uuid="vm", image_meta=None)):
        pass

    assert list(freezes.ages(records)) == left
