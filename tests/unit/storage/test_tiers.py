"""Tiers, exports, DB devices and the rebalancing window."""

from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bob.errors import UsageError
from bob.machine.programs import Ended
from bob.storage import clients, db_devices, listing, planning, tiers, window
from bob.storage.disks import Disk
from bob.storage.judging import judge
from bob.storage.record import Osd, Storage
from bob.storage.report import DiskFacts, Report
from bob.storage.requests import replace_db
from bob.storage.tiers import Tier, Tiers
from bob.tiers import backends, decide, exports, mounting, requests, watching
from bob.tiers.exports import Result
from bob.units import GB
from sidecars.compute import nas
from sidecars.openstack.cinder_start import is_eligible

NOON, MIDNIGHT = 100 * 86400 + 43200, 100 * 86400
WANTED = {"n1": ["empty", "db:/dev/ssd"]}


def disk(name, size=8000, state="empty", **more):
    return Disk(
        f"/dev/{name}",
        f"/dev/{name}",
        size * GB,
        state,
        identity=name,
        rotational=name.startswith("sd"),
        **more,
    )


@pytest.mark.parametrize(
    ("name", "export", "options"),
    [
        ("standard", "a:/b", ""),
        ("a-encrypted", "a:/b", ""),
        ("../x", "a:/b", ""),
        ("x\n", "a:/b", ""),
        ("x", "-oremount:/b", ""),
        ("x", "a:/b\n[ceph]", ""),
        ("x", "a:/b", "soft"),
        ("x", "a:/b", "nconnect=4,nolock"),
        ("x", "a:/b", "vers=3"),
    ],
)
def test_an_unsafe_export_is_refused(name, export, options):
    with pytest.raises(UsageError):
        requests.on_nfs(name, export, options)


@pytest.mark.parametrize(
    "text",
    [
        "key = secret",
        "[a]\nsecret",
        "[a]\nkey = secret",
        "[DEFAULT]\n[a]\nvolume_driver=a.b",
        "secret" * 999,
    ],
)
def test_a_bad_driver_section_is_refused_without_quoting_it(text):
    with pytest.raises(UsageError) as raised:
        requests.section(text)
    assert "secret" not in str(raised.value)


def test_cinder_gets_neither_an_unchecked_export_nor_a_foreign_name():
    known = Tiers(tiers={"new": Tier(kind="nfs", checking="n1"), "san": Tier(kind="array")})
    section = requests.section("[x]\nvolume_driver=a.b\nvolume_backend_name=ceph\nk=1\n [ceph]")
    found = backends.items(known, {"san": section})["cinder"]
    assert (found["backends"], "\n[" in found["arrays"]) == ("", False)
    assert "volume_backend_name = bob-tier-san" in found["arrays"]


def test_a_type_without_a_backend_stays_on_the_standard_tier():
    assert is_eligible("ceph", {})
    assert not is_eligible("bob-tier-share", {"multiattach": "<is> True"})
    assert is_eligible("bob-tier-bulk", {"capabilities:volume_backend_name": "bob-tier-bulk"})


@pytest.mark.parametrize(
    ("host", "pool"), [(None, "volumes"), ("c-0@ceph#ceph", "volumes"), ("c-1@nfs-a#x", "nfs-a")]
)
def test_a_volume_names_its_pool(host, pool):
    assert tiers.pool_of({"os-vol-host-attr:host": host}) == pool


@pytest.mark.parametrize(("hosts", "chunks"), [(5, 2), (6, 2), (7, 4)])
def test_erasure_coding_leaves_a_spare_host_and_never_changes(hosts, chunks):
    tier = Tier(kind="ceph", erasure=True)
    ceph = decide.with_pools(Storage(), "volumes-cold", tier, hosts)
    assert (
        decide.with_pools(ceph, "volumes-cold", tier, 20).pools["volumes-cold.data"].chunks
        == chunks
    )
    assert ceph.image_pools == ["images", "volumes", "vms", "volumes-cold"]
    assert "pool=volumes-cold.data" in clients.users(ceph)["client.nova"]["osd"]


@pytest.mark.parametrize(
    ("results", "what"),
    [
        ({"n1": Result(), "n2": Result(), "dead": Result(exports.HANGS)}, None),
        ({"n1": Result(used=85), "n2": Result(used=85)}, "is over 85% full"),
        ({"n1": Result()}, "does not mount on n2"),
        (dict.fromkeys(("n1", "n2"), mounting.result_of(None)), "is not responding"),
        (dict.fromkeys(("n1", "n2"), mounting.result_of(Ended(0, "4096 999999 1", ""))), "is full"),
    ],
)
def test_an_export_has_one_finding(results, what):
    found = exports.finding("filer", results, ["n1", "n2"])
    assert (found and found.what) == what


@pytest.mark.parametrize(
    ("said", "faults"),
    [
        ({}, 0),
        ({"free_capacity_gb": "unknown"}, 0),
        ({"free_capacity_gb": 10}, 1),
        ({"backend_state": "down"}, 1),
        ({"timestamp": "1970-01-01T00:00:01"}, 1),
    ],
)
def test_a_silent_or_full_array_is_named(said, faults):
    usual = {"timestamp": "1970-01-02T00:00:00", "total_capacity_gb": 100, "free_capacity_gb": 50}
    answer = {"pools": [{"name": "arrays@array-san#a", "capabilities": usual | said}]}
    known = Tiers(tiers={"san": Tier(kind="array")})
    assert len([*watching.findings(known, watching.capacities(answer, 60))]) == faults


def test_a_large_volume_has_longer_to_move():
    moving = [{"id": size, "size": size, "updated_at": "1970-01-01T00:00:00"} for size in (1, 1000)]
    assert [each.subject for each in watching.slow_moves(moving, 7200)] == ["volume 1"]


@pytest.mark.parametrize(
    ("path", "shared"), [("/srv/bob-nas/a/bob/instances", True), ("/var/lib/nova", False)]
)
def test_nova_does_not_guess_whether_a_nas_is_shared(path, shared):
    names = "check_instance_shared_storage_local _is_path_shared_with instance_on_disk"
    probes = (*names.split(), "_check_shared_storage_test_file")
    driver = type("Driver", (), dict.fromkeys(probes, lambda *_: False))
    nas.trust_sharing(driver, SimpleNamespace(instances_path=path))
    assert driver().instance_on_disk("vm") is shared


@pytest.mark.parametrize(
    ("now", "state", "osd", "waits"),
    [
        (NOON, "remapped", {}, True),
        (MIDNIGHT, "remapped", {}, False),
        (NOON, "clean", {}, False),
        (NOON, "remapped+degraded", {}, False),
        (NOON, "remapped+undersized", {}, False),
        (NOON, "remapped", {"taken": False}, False),
        (NOON, "remapped", {"used": 90}, False),
    ],
)
def test_only_plain_rebalancing_waits_for_the_window(now, state, osd, waits):
    disks = (DiskFacts(**{"id": 0, "node": "n1", "up": True, "taken": True, "size": 100} | osd),)
    report = Report(at=now, states={f"active+{state}": 1}, disks=disks)
    assert window.must_wait(Storage(window="22:00-06:00"), report, now) is waits
    assert not window.must_wait(
        Storage(window="20:00-22:00", window_zone="Asia/Tokyo"), report, NOON
    )


@settings(max_examples=60, derandomize=True)
@given(st.lists(st.integers(60, 4000), min_size=1, max_size=3), st.integers(1, 24))
def test_all_dbs_fit_and_so_does_that_of_a_replacement(sizes, count):
    ssds, hdd = (
        [disk(f"ssd{n}", e) for n, e in enumerate(sizes)],
        Osd(node="n", disk="", size=8000 * GB),
    )
    osds = [*db_devices.assign(dict.fromkeys(map(str, range(count)), hdd), ssds, []).values()]
    osds += db_devices.assign({"next": hdd}, ssds, osds).values()
    for ssd in ssds:
        assert sum(each.db.size for each in osds if each.db.disk == ssd.alias) < ssd.size


@pytest.mark.parametrize("state", ["data", "db", "unreadable"])
def test_hdds_wait_for_an_ssd_that_is_not_empty(state):
    found = {"n1": [disk("sda"), disk("ssd", 960, state)]}
    assert planning.plan(Storage(), found, WANTED, {}) == (
        {},
        {"n1": (f"ssd is not empty ({state})",)},
    )


def test_a_lost_ssd_is_one_finding_and_its_hdds_are_erased_only_by_name():
    found = [disk("sda"), disk("sdb"), disk("nvme", 960), disk("ssd", 960)]
    osds, _ = planning.plan(Storage(), {"n1": found}, WANTED, {})
    assert {e.disk[5:]: bool(e.db) for e in osds.values()} == {
        "sda": True,
        "sdb": True,
        "nvme": False,
    }
    ceph = Storage(
        osds={k: e.model_copy(update={"id": n}) for n, (k, e) in enumerate(osds.items())}, copies=2
    )
    facts = [DiskFacts(id=e.id, node="n1", up=not e.db, taken=True) for e in ceph.osds.values()]
    (trouble,) = judge(Report(at=0, disks=facts, managers=["n1"]), ceph, 0).troubles
    assert "DB on /dev/ssd" in trouble.what
    rows = [*listing.rows_of("n1", [*found[:3], disk("new", 960)], ceph, {})]
    (lost,) = (row for row in rows if row["state"] == "missing")
    for by, wipe in (("new", ["sda"]), ("", ["sda", "sdb"]), ("nvme", ["sda", "sdb"])):
        with pytest.raises(UsageError):
            replace_db(rows, ceph, lost, by, wipe)
    planned = replace_db(rows, ceph, lost, "new", ["sda", "sdb"])
    assert [(e.target, e.params["reuse"]) for e in planned] == [("n1:sda", True), ("n1:sdb", True)]
