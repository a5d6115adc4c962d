"""Targets with several repositories, their copies, and append-only ones, on real restic."""

import json
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from ulid import ULID

from bob.backups import copying, removal, restic, verifying
from bob.backups.append_only import refuses_deletes
from bob.backups.catalog import CLOUD, Backup
from bob.backups.claims import Busy
from bob.backups.index import InMemory
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd
from bob.backups.repositories import Repositories, RestoreRuns
from bob.backups.restic import NoRepository, TargetFault
from bob.backups.retention import Rules
from bob.backups.store import Store
from bob.backups.target import Target
from bob.state.routines import DAY
from tests import rest
from tests.contract.backups import disks

pytestmark = pytest.mark.day_two
ADDRESS, NOW = "127.44.0.5", time.time()
DIFF = b"rbd diff v1\n" + disks.written(0, 4096) + b"e"


@pytest.fixture(scope="module")
def empty(tmp_path_factory):
    return disks.empty_repository(tmp_path_factory.mktemp("empty"))


@pytest.fixture
def opened(empty):
    """Opens a target whose repositories take two subjects each."""

    def whole(url, **login):
        target = Target(url=str(url), key="key", **login)
        repository = stack.enter_context(restic.opened(target, Runner()))
        return Repositories(Store(str(url), repository, Rbd(Runner())), InMemory(), most=2)

    with ExitStack() as stack:
        yield whole


@pytest.fixture
def nas(opened, empty, tmp_path):
    with disks.created_from(empty):
        (target := opened(tmp_path / "nas")).first.repository.ensure()
        yield target


def back_up(target, subject, days_ago, **more):
    """Its only part is a file with the framing of a diff."""
    ident = str(ULID.from_timestamp(NOW - days_ago * DAY))
    backup = Backup(id=ident, kind="vm", subject=subject, name=subject, scheduled=True, **more)
    with target.writing(backup, 0, (subject,)) as store, tempfile.TemporaryFile() as file:
        file.write(DIFF)
        part = store.save_file(backup, f"vms/{subject}", file)
        backup = store.commit(backup.model_copy(update={"parts": (part,)}), {"of": subject})
        target.add(backup)
    return backup


def listed(target):
    return sorted(target.index.backups(), key=lambda each: each.id)


def test_subjects_fill_repositories_and_another_machine_finds_them(nas, opened):
    made = [back_up(nas, subject, 9 - number) for number, subject in enumerate("abcdea")]
    other = opened(nas.first.name)

    assert [each.repository for each in made] == [1, 1, 2, 2, 3, 1]
    assert (other.refresh().count, listed(other)) == (3, made)
    with other.reading(made[3]) as store:
        assert store.description(made[3]) == {"of": "d"}
        assert len(store.catalog.streams) == 2


def test_a_lost_repository_stops_no_other_and_only_a_repair_forgets_it(nas, tmp_path):
    _, _, lost, _, old = (back_up(nas, subject, 9) for subject in "abcde")
    back_up(nas, "e", 1)
    (tmp_path / "nas/repo2").rename(tmp_path / "away")

    with pytest.raises(NoRepository):
        removal.expire(nas, Rules({"d": 1}))
    assert (lost in listed(nas), old in listed(nas)) == (True, False)
    faults = verifying.verify(nas, 2).faults
    assert lost.id in faults
    assert removal.repair(nas, faults, pytest.fail) == {*faults}
    assert back_up(Repositories(nas.first, nas.index, 2), "c", 0).repository == 2


def test_no_repository_is_created_in_an_empty_mount_point(nas, tmp_path):
    for subject in "ab":
        back_up(nas, subject, 1)
    (tmp_path / "nas").rename(tmp_path / "away")
    (tmp_path / "nas").mkdir()

    with pytest.raises(NoRepository):
        back_up(nas, "c", 1)
    assert not any((tmp_path / "nas").iterdir())


def test_a_repository_in_use_is_not_pruned_and_the_others_are(nas):
    first, _, second = (back_up(nas, subject, 9) for subject in "abc")
    for subject in "abc":
        back_up(nas, subject, 1)

    with nas.using(1):
        removal.expire(nas, Rules({"d": 1}))
        with pytest.raises(Busy), nas.removing(1):
            pass
    assert (first in listed(nas), second in listed(nas)) == (True, False)


def test_a_prune_gives_way_to_a_restore(nas):
    backup, began = back_up(nas, "a", 1), threading.Event()

    def prune():
        with nas.removing(1) as store:
            began.set()
            while True:
                store.repository.prune()

    with ThreadPoolExecutor() as thread:
        pruning = thread.submit(prune)
        began.wait(60)
        with nas.reading(backup) as store:
            assert store.description(backup) == {"of": "a"}
        assert isinstance(pruning.exception(), RestoreRuns)


def test_a_copy_has_its_own_retention_and_outlives_its_source(nas, opened, tmp_path):
    (far := opened(tmp_path / "far")).first.repository.ensure()
    old, damaged = back_up(nas, "a", 9), back_up(nas, "b", 9)
    new = [back_up(nas, subject, 1 - number / 1e5) for number, subject in enumerate("ac")]
    nas.first.damaged = {damaged.id}

    for _ in range(2):
        assert copying.copy(nas, far, Rules({"d": 1}), 2) == []
    removal.remove(nas, {each.id for each in (old, *new)})
    assert copying.copy(nas, far, Rules({"d": 1}), 2) == []

    (again := opened(tmp_path / "far")).refresh()
    assert listed(again) == new
    assert [verifying.verify(again, 1, [new[0].id]).faults, verifying.verify(again, 2).faults] == [
        {},
        {},
    ]


def prune(directory, *words):
    (key := directory / "key").write_text("key")
    argv = sys.executable, "-m", "bob", "backups", "prune", directory / "rest/prod", *words
    done = subprocess.run([*argv, f"--key-file={key}", "--yes", "-ojson"], capture_output=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["removed"]


def test_an_append_only_target_refuses_deletes_and_is_pruned_from_elsewhere(
    opened, empty, tmp_path
):
    with rest.serving(ADDRESS, tmp_path, "--append-only") as (url, ca):
        subprocess.run(["cp", "-r", empty, tmp_path / "rest/prod"], check=True)
        safe = opened(url, secret_key=rest.PASSWORD, ca=ca.read_text())
        old, kept, own = (back_up(safe, subject, 50) for subject in "abc")
        recent = back_up(safe, "a", 20)
        for subject in "abc":
            back_up(safe, subject, 2)
        for months in range(1, 4):  # as an intruder would, to make the real ones expire
            back_up(safe, "a", -31 * months)
        state = Backup(id=str(ULID()), kind=CLOUD, subject="cloud", name="cloud")
        safe.store(1).commit(state, {"subjects": {}, "keep": {"b": {"y": 5}, "c": {"d": 0}}})

        assert refuses_deletes(safe.first.repository.target)
        assert (safe.refresh().count, len(listed(safe))) == (2, 11)
        assert prune(tmp_path, "--keep", "1d") == sorted((old.id, own.id))
        safe.refresh()
        assert {recent, kept} < {*listed(safe)}
        assert prune(tmp_path, "--rm", recent.id) == [recent.id]
        assert prune(tmp_path, "--repair") == []

        wrong = opened(url, secret_key="mistyped", ca=ca.read_text())
        with pytest.raises(TargetFault, match="rejects the credentials") as refused:
            wrong.first.repository.ensure()
        assert "mistyped" not in str(refused.value)
    with rest.serving(ADDRESS, tmp_path):
        assert not refuses_deletes(safe.first.repository.target)
