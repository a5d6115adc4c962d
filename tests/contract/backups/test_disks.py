"""Real RBD images through real restic, and back."""

from __future__ import annotations

import hashlib
import subprocess
import tempfile
import uuid
from dataclasses import replace

import pytest

from bob.backups import restic, verifying
from bob.backups.catalog import Backup
from bob.backups.index import InMemory
from bob.backups.processes import Runner
from bob.backups.rbd import Gone, snapshot_name
from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged, TargetFault
from bob.backups.store import Store
from bob.backups.target import Target
from bob.operations.record import new_id
from tests import FULL, debian_python
from tests.contract.backups import model
from tests.contract.backups.disks import (
    change,
    cheapen_key,
    digest,
    empty_repository,
    rbd_of,
    running_ceph,
    trimmed,
    written,
)
from tests.disks import sh
from tests.lab.release import LAST_COMMIT, ROOT
from tests.sftp import await_port

pytestmark = pytest.mark.day_two
ADDRESS, MB = "127.44.0.1", 2**20


@pytest.fixture(scope="module")
def ceph(tmp_path_factory):
    with running_ceph(tmp_path_factory.mktemp("ceph"), ADDRESS) as made:
        yield made


@pytest.fixture
def rbd(ceph):
    return rbd_of(ceph)


@pytest.fixture
def store(rbd, tmp_path):
    with restic.opened(Target(url=str(tmp_path), key="key"), Runner()) as repository:
        repository.ensure()
        cheapen_key(repository)
        yield Store("nas", repository, rbd)


@pytest.fixture
def disk(rbd):
    """A clone, like a VM's."""
    rbd.do("create", "--size=32M", parent := f"vms/{uuid.uuid4()}")
    change(rbd, parent, written(0, 14 * MB))
    rbd.do("snap", "create", f"{parent}@snap")
    rbd.do("clone", "--rbd-default-clone-format=2", f"{parent}@snap", f"{parent}_disk")
    return f"{parent}_disk"


def back_up(store, image):
    backup = Backup(id=new_id(), kind="vm", subject="id", name='a, "b" ü%2C')
    store.rbd.do("snap", "create", f"{image}@{snapshot_name('nas', backup.id)}")
    return store.save(backup, [image], {"note": "kept"})


def restored(store, backup):
    store.restore(backup.parts[0], image := f"vms/{uuid.uuid4()}", "vms/part", int)
    return digest(store.rbd, image)


def test_every_state_comes_back_through_writes_trims_growth_and_rollback(store, rbd, disk):
    states = []

    def keep():
        states.append((back_up(store, disk), digest(rbd, disk)))
        return states[-1][0].read

    rbd.do("snap", "create", f"{disk}@own")
    assert keep() > 14 * MB
    assert keep() == 0
    change(rbd, disk, written(20 * MB, 4096))
    assert 4096 < keep() < 5000
    change(rbd, disk, written(MB, 512), trimmed(4 * MB, 6 * MB), trimmed(20 * MB, 4 * MB))
    rbd.do("resize", "--size=40M", disk)
    keep()
    rbd.do("snap", "rollback", f"{disk}@own")
    keep()
    assert len(rbd.snapshots(disk)) == 2
    store = replace(store)  # as on another leader
    assert store.catalog.backups == [backup for backup, _ in states]
    store.remove([states.pop(0)[0]])
    assert [restored(store, backup) for backup, _ in states] == [known for _, known in states]
    assert store.description(states[0][0]) == {"note": "kept"}
    store.sweep(())
    assert list(rbd.snapshots(disk)) == ["own"]


RELEASED = """
import sys
from bob.backups import catalog, processes, rbd, restic, store, target
url, image, ident = sys.argv[1:]
with restic.opened(target.Target(url=url, key="key"), runner := processes.Runner()) as repository:
    (ceph := rbd.Rbd(runner)).do("snap", "create", f"{image}@{rbd.snapshot_name('nas', ident)}")
    backup = catalog.Backup(id=ident, kind="vm", subject="id", name="old", scheduled=True)
    assert not hasattr(backup, "run")
    store.Store("nas", repository, ceph).save(backup, [image], {"by": "release"})
"""


def test_the_last_releases_backups_are_restored_and_continued(store, rbd, disk, tmp_path_factory):
    source, states = tmp_path_factory.mktemp("release"), []
    sh(source, f"git -C {ROOT} archive {LAST_COMMIT} | tar -x")
    libraries = {"PYTHONPATH": str(debian_python.libraries(source / "requirements.lock"))}
    for offset in (20, 21):
        argv = debian_python.PYTHON, "-c", RELEASED, store.repository.target.url, disk, new_id()
        subprocess.run(argv, cwd=source, env=rbd.environment | libraries, check=True)
        states.append(digest(rbd, disk))
        change(rbd, disk, written(offset * MB, 4096))

    assert len(store.catalog.chain(back_up(store, disk).parts[0])) == 3
    (target := Repositories(store, InMemory())).refresh()
    for backup, state in zip(target.index.history("id"), [*states, digest(rbd, disk)], strict=True):
        with target.reading(backup) as its:
            assert restored(its, backup) == state
    assert verifying.verify(target, 1, [b.id for b in target.index.backups()]).faults == {}


def test_a_disk_whose_snapshot_is_deleted_meanwhile_gets_no_backup(store, rbd, disk, monkeypatch):
    def progress(total):
        if MB < total <= 2 * MB:
            rbd.do("snap", "purge", disk)

    monkeypatch.setattr(store, "_progress", lambda *_, **__: progress)
    with pytest.raises(Gone):
        back_up(store, disk)
    del store.catalog
    store.remove(())
    assert store.repository.snapshots() == []


@pytest.mark.parametrize(
    "rot", [b"rot", bytes(32), pytest.param(b"", marks=pytest.mark.full)], ids=len
)
def test_damage_is_found_in_all_backups_and_restores_nothing(store, disk, tmp_path, rot):
    backups = [back_up(store, disk), back_up(store, disk)]
    pack = max(tmp_path.glob("data/*/*"), key=lambda each: each.stat().st_size)
    with pack.open("r+b") as file:
        file.write(rot) or file.truncate(MB)
    assert list(store.verify(backups)) == [each.id for each in backups]
    with pytest.raises(Damaged):
        store.restore(backups[1].parts[0], "vms/never", "vms/part", int)
    assert not store.rbd.exists("vms/never")
    pack.unlink()
    with pytest.raises(Damaged):
        store.remove(backups[:1])
    assert replace(store).catalog.backups == backups


@pytest.mark.parametrize("has_length", [True, False], ids=["new", "of an older Bob"])
def test_a_stream_with_a_hole_is_damaged(store, disk, has_length):
    """As `restic repair snapshots` leaves it, which Debian 12's restic lacks."""
    backup = back_up(store, disk)
    part = backup.parts[0].model_copy(update={} if has_length else {"length": 0})
    backup = backup.model_copy(update={"parts": (part,)})
    assert store.verify([backup]) == {}
    whole = store.catalog.streams[part.stream]
    content = store.repository.get(whole.snapshot, whole.name)
    with tempfile.TemporaryFile() as file:
        file.write(content[: 2 * MB] + content[3 * MB :])
        store.repository.put(whole.name, file)
    store.repository.forget([whole.snapshot])
    store = replace(store)

    assert "pieces of it are missing" in store.verify([backup])[backup.id]
    with pytest.raises(Damaged):
        store.restore(part, "vms/never", "vms/part", int)


@pytest.mark.parametrize("rot", [pytest.param(True, marks=pytest.mark.full), False])
def test_a_repair_deletes_only_what_is_lost_and_backups_work_again(store, rbd, disk, tmp_path, rot):
    intact, before = back_up(store, disk), digest(rbd, disk)
    old = set(tmp_path.glob("data/*/*"))
    change(rbd, disk, written(20 * MB, 2 * MB))
    lost = back_up(store, disk)
    pack = max(set(tmp_path.glob("data/*/*")) - old, key=lambda each: each.stat().st_size)
    pack.write_bytes(bytes(pack.stat().st_size)) if rot else pack.unlink()

    assert store.repair([intact, lost]) == [lost]

    store.repository.check()
    assert restored(store, intact) == before
    assert restored(store, back_up(store, disk)) == digest(rbd, disk)


def test_nothing_is_removed_while_a_manifest_is_unreadable(store, disk, tmp_path):
    backup = back_up(store, disk)
    (tmp_path / "snapshots" / replace(store).catalog.streams[backup.manifest].snapshot).write_text(
        ""
    )

    with pytest.raises(Damaged):
        replace(store).remove((), checked=False)

    assert backup.parts[0].stream in replace(store).catalog.streams


def test_one_broken_transfer_is_no_damage(store, disk, monkeypatch):
    def once(*arguments):
        monkeypatch.undo()
        raise Damaged("unexpected EOF")

    backup = back_up(store, disk)
    monkeypatch.setattr(store.repository, "verify", once)

    assert store.verify([backup]) == {}


@pytest.mark.parametrize("seed", (0, 267, 558, *range(1, 8)) if FULL else (0,))
def test_every_good_backup_restores_its_bytes_after_each_step(rbd, tmp_path, seed):
    assert model.check(seed, rbd, empty_repository(tmp_path)).restores


def test_a_replacement_can_be_repeated_and_keeps_the_size(rbd, disk):
    rbd.do("create", "--size=8M", "vms/new")
    before = digest(rbd, disk)
    for _ in range(2):
        rbd.replace(disk, "vms/new")
    assert digest(rbd, disk) == hashlib.sha256(bytes(32 * MB)).hexdigest()
    assert digest(rbd, "vms/new-old") == before


@pytest.mark.full
def test_s3(ceph, rbd, disk):
    ceph.serve_s3(7480, "user", "secret")
    await_port(ADDRESS, 7480)
    login = {"url": f"s3+http://{ADDRESS}:7480/bucket/prod", "key": "key", "access_key": "user"}
    with restic.opened(Target(**login, secret_key="secret"), Runner()) as repository:
        repository.ensure()
        store = Store("nas", repository, rbd)
        assert restored(store, back_up(store, disk)) == digest(rbd, disk)
    wrong = restic.opened(Target(**login, secret_key="wrong"), Runner())
    with wrong as repository, pytest.raises(TargetFault, match="rejects the credentials"):
        repository.ensure()
