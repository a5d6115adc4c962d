"""What the files of a database tell of its data while no server runs."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path

import pytest

from galera_bootstrap import facts
from galera_bootstrap.backup.archive import ENDING
from galera_bootstrap.backup.program import prune
from galera_bootstrap.facts import Data, Position, Server
from galera_bootstrap.files import Failed, Files

ID = "3b5c1a2e-0000-11f0-8d2a-aabbccddeeff"
STATE = "# GALERA saved state\nversion: 2.1\nuuid:    {}\nseqno:   {}\nsafe_to_bootstrap: 0\n"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "data"
    (made / "mysql").mkdir(parents=True)
    return made


@pytest.fixture
def files(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Files:
    """On a host where the server cannot be started."""
    monkeypatch.setattr("galera_bootstrap.files.PROGRAM", (str(folder / "nonesuch"),))
    return Files(folder, folder.with_name("aside"))


def state(folder: Path, cluster: str = ID, number: int = 7) -> None:
    (folder / "grastate.dat").write_text(STATE.format(cluster, number))


def test_after_a_stop_in_order_the_file_says_up_to_where_the_data_goes(
    files: Files, folder: Path
) -> None:
    state(folder)
    files.keep_epoch(3)
    files.keep_joined(4)
    found = files.observe("")
    assert (found.server, found.data, found.note) == (Server.DOWN, Data.WHOLE, "")
    assert (found.position, found.epoch, found.joins) == (Position(ID, 7), 3, 4)
    state(folder, number=9)
    assert files.observe("").position == Position(ID, 7)  # it is asked once
    files.forget()
    assert files.observe("").position == Position(ID, 9)


def test_what_is_no_source_for_others(files: Files, folder: Path) -> None:
    assert files.observe("it ended").data is Data.SINGLE
    state(folder, facts.NOBODY)
    assert "voted this node out" in files.observe("it ended").note
    state(folder)
    (folder / "sst_in_progress").touch()
    assert files.observe("").data is Data.TORN
    (folder / "unfinished").touch()
    assert files.observe("").data is Data.TORN
    (folder / "sst_in_progress").unlink()
    assert files.observe("it ended").data is Data.EMPTY


def test_a_server_that_cannot_be_started_leaves_the_data_to_a_person(
    files: Files, folder: Path
) -> None:
    state(folder, number=-1)  # as after a loss of power: the server has to say it
    found = files.observe("")
    assert (found.data, found.position) == (Data.TORN, None)
    assert "nonesuch" in found.note


def test_the_first_of_a_group_may_begin(files: Files, folder: Path) -> None:
    state(folder)
    files.allow_beginning()
    saved = facts.saved_state((folder / "grastate.dat").read_text())
    assert saved is not None and saved.alone


def test_data_is_kept_aside_and_its_folder_is_empty(files: Files, folder: Path) -> None:
    (folder / "mysql" / "rows").write_text("of a person")
    kept = files.set_aside()
    assert list(folder.iterdir()) == []
    assert (kept / "mysql" / "rows").read_text() == "of a person"


def test_a_copy_is_of_the_version_of_who_gave_it(files: Files) -> None:
    assert files.made_for("") == ""
    assert files.made_for("10.11.6-MariaDB") == "10.11.6-MariaDB"
    assert files.made_for("11.4.2-MariaDB") == "10.11.6-MariaDB"


def test_a_failed_start_drops_the_cache_and_the_claim_to_have_run_last(
    files: Files, folder: Path
) -> None:
    state(folder)
    (folder / "galera.cache").touch()
    files.allow_beginning()
    files.start_failed()
    assert not (folder / "galera.cache").exists()
    assert (files.failed_starts, files.observe("").alone) == (1, False)
    files.start_succeeded()
    assert files.failed_starts == 0


@pytest.mark.parametrize(("others", "left"), [(["0102"], ["0102", "0103", "0104"]), ([], None)])
def test_only_backups_older_than_all_kept_ones_are_deleted(tmp_path: Path, others, left) -> None:
    """The record does not know 0103: `bob restore` has rolled it back."""
    names = ["0101", "0102", "0103", "0104"]
    for name in names:
        (tmp_path / f"{name}{ENDING}").touch()
    prune(tmp_path, "0104", others)
    assert sorted(file.name.removesuffix(ENDING) for file in tmp_path.iterdir()) == (left or names)


def test_the_version_of_the_system_tables_is_read_from_the_newer_file(
    files: Files, folder: Path
) -> None:
    assert files.made_for("10.11.19-MariaDB") == "10.11.19-MariaDB"
    (folder / "mariadb_upgrade_info").write_text("11.8.9-MariaDB")
    assert files.made_for("10.11.19-MariaDB") == "11.8.9-MariaDB"


@pytest.mark.parametrize(
    ("data", "refused"),
    [("", False), ("10.6.1-MariaDB", False), ("10.11.30-MariaDB", False), ("11.8.9-MariaDB", True)],
)
def test_only_data_of_a_later_release_is_refused(files, folder, monkeypatch, data, refused):
    monkeypatch.setattr("galera_bootstrap.files._server_version", lambda: "10.11.19")
    (folder / "mariadb_upgrade_info").write_text(data)
    with pytest.raises(Failed, match="could corrupt it") if refused else nullcontext():
        files.refuse_downgrade()


def test_a_server_of_unknown_version_is_refused(files, folder):
    (folder / "mysql_upgrade_info").write_text("10.11.19-MariaDB")
    with pytest.raises(Failed, match="cannot read the server's version"):
        files.refuse_downgrade()
