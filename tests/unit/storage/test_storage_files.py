"""What a host gets for Ceph."""

from __future__ import annotations

import configparser
import subprocess
import sys
from pathlib import Path

import pytest

from bob.storage import files
from bob.storage.record import Host, Osd, Storage
from tests.unit.provision.provision_samples import describe

GIB = 2**30
MONS = {"host1": "10.102.0.1", "host2": "10.102.0.2", "host3": "10.102.0.3"}


def storage(memory: int = 64 * GIB, *, emulated: bool = False) -> Storage:
    disks = {str(n): Osd(node="host1", disk=f"/dev/sd{n}", size=10**12, id=n) for n in range(4)}
    hosts = {"host1": Host(memory=memory, emulated=emulated)}
    return Storage(fsid="f", mons=MONS, hosts=hosts, osds=disks)


def read(text: str) -> configparser.ConfigParser:
    parser = configparser.ConfigParser()
    parser.read_string(text)
    return parser


def test_daemons_listen_on_the_storage_network_only() -> None:
    cluster = describe()
    found = read(files.config(storage(), cluster, cluster.node("host1")))["global"]
    assert found["public_network"] == "10.102.0.0/16"
    assert found["public_addr"] == "10.102.0.1"
    assert found["mon_host"].count("v2:10.102.0.") == len(MONS)


def test_without_one_they_share_mgmt() -> None:
    cluster = describe(networks=("mgmt",))
    found = read(files.config(storage(), cluster, cluster.node("host1")))["global"]
    assert found["public_addr"] == "10.101.0.1"


def test_messages_are_encrypted_where_that_costs_nothing() -> None:
    cluster = describe()
    able = storage().model_copy(update={"hosts": {"host1": Host(memory=GIB, aes=True)}})
    for known, modes in ((storage(), 0), (able, 3)):
        found = read(files.config(known, cluster, cluster.node("host1")))["global"]
        assert [found.get(mode) for mode in files.ENCRYPTED].count("secure") == modes


def test_a_small_host_gets_small_daemons() -> None:
    cluster = describe()
    node = cluster.node("host1")
    large = read(files.config(storage(), cluster, node))["osd"]
    assert int(large["bluestore_cache_size"]) == 3 * GIB
    for small in (storage(8 * GIB), storage(emulated=True)):
        found = read(files.config(small, cluster, node))["osd"]
        assert int(found["bluestore_cache_size"]) == files.LEAST_CACHE
        assert "osd_max_pg_log_entries" in found
        assert "rocksdb_cache_size" in read(files.config(small, cluster, node))["mon"]
    assert "rocksdb_cache_size" not in read(files.config(storage(), cluster, node))["mon"]


def test_only_the_daemons_of_a_small_host_release_freed_memory() -> None:
    for known, small in (storage(), 0), (storage(8 * GIB), 1), (storage(emulated=True), 1):
        found = {each.path: each.content for each in files.files_of(known, describe(), "host1", {})}
        lines = found[files.SETTINGS].decode().splitlines()
        assert "LD_PRELOAD=libtcmalloc.so.4" in lines
        assert lines.count("TCMALLOC_AGGRESSIVE_DECOMMIT=true") == small


def test_only_servers_hold_keys_and_nobody_else_reads_them() -> None:
    cluster = describe()
    keys = dict.fromkeys(files.KEYRINGS, "the-key")
    with_keys = files.files_of(storage(), cluster, "host1", keys)
    own = {file.path: file.mode for file in with_keys if b"the-key" in file.content}
    assert own == dict.fromkeys(files.KEYRINGS.values(), 0o600)
    without = files.files_of(storage(), cluster, "host4", {})
    assert not {*files.KEYRINGS.values()} & {file.path for file in without}


@pytest.mark.parametrize(
    ("theirs", "found"),
    [("name = 'real'", "real"), ("raise ImportError('PyO3')", "none"), ("", "none")],
)
def test_managers_run_where_bcrypt_refuses_them(tmp_path: Path, theirs: str, found: str) -> None:
    place = "/etc/ceph"
    there = {file.path: file.content.decode() for file in files.files_of(
        storage(), describe(), "host1", {}
    )}  # fmt: skip
    assert f"PYTHONPATH={place}\n" in there["/etc/systemd/system/ceph-mgr@.service.d/ceph.conf"]
    own, packages = tmp_path / "own", tmp_path / "packages"
    for folder, text in ((own, there[f"{place}/bcrypt.py"].replace(place, str(own))),
                         (packages, theirs)):  # fmt: skip
        folder.mkdir()
        if text:
            (folder / "bcrypt.py").write_text(text)
    say = "import bcrypt; print(getattr(bcrypt, 'name', 'none'))"
    done = subprocess.run(
        [sys.executable, "-S", "-c", say], check=True, capture_output=True, text=True,
        env={"PYTHONPATH": f"{own}:{packages}"},
    )  # fmt: skip
    assert done.stdout.strip() == found


def test_users_may_do_what_their_service_needs() -> None:
    text = files.keyring({"client.nova": "k", "mgr.host1": "k"}, rights=True)
    assert "caps mon = \"profile rbd, allow command 'osd pool op unmanaged-snap' with" in text
    assert "profile rbd pool=images" in text, "Nova writes snapshots there"
    assert 'caps mon = "allow profile mgr"' in text
    assert "caps" not in files.keyring({"client.nova": "k"})
