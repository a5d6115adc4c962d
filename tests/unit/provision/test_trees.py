"""The scripts that put a folder of files on a host, run by a real shell on this machine."""

from __future__ import annotations

import hashlib
import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from bob.provision import install
from bob.provision.install import Tree
from bob.toolchain.bundle import archive
from bob.toolchain.cache import debian_archive
from tests.unit.provision.local_host import Here

START = b"#!/bin/sh\ncat $(dirname $(readlink -f $0))/deep/text\n"


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Here:
    monkeypatch.setattr(install, "STALE", str(tmp_path / "stale"))
    monkeypatch.setattr(install, "STORE", str(tmp_path / "store"))
    monkeypatch.setattr(install, "BIN", tmp_path / "bin")
    return Here(tmp_path)


def make_tree(folder: Path, text: bytes) -> Tree:
    files = archive.members([], {"bob-agent": START, "deep/text": text}, compiled=False)
    files += archive.END
    digest = hashlib.sha256(text).hexdigest()
    packed = folder / f"{digest}.deb"
    packed.write_bytes(debian_archive(files))
    return Tree("bob-agent", digest, hashlib.sha256(files).hexdigest(), packed)


def started(folder: Path) -> bytes:
    return subprocess.check_output([folder / "bin/bob-agent"])


def test_a_folder_is_put_in_place_once_and_its_unit_marked(here: Here, tmp_path: Path) -> None:
    tree = make_tree(tmp_path, b"one\n")
    host: object = here
    assert install.missing_programs(host, [tree]) == (tree,)  # type: ignore[arg-type]
    install.send_program(host, tree, 10)  # type: ignore[arg-type]
    assert install.missing_programs(host, [tree]) == ()  # type: ignore[arg-type]
    assert install.stale_units(host) == ("bob-agent",)  # type: ignore[arg-type]
    assert started(tmp_path) == b"one\n"
    assert os.stat(tmp_path / "bin/bob-agent").st_mode & 0o777 == 0o755  # noqa: PTH116


def test_another_folder_takes_over_and_leaves_the_first_to_who_still_runs_it(
    here: Here, tmp_path: Path
) -> None:
    one, two = make_tree(tmp_path, b"one\n"), make_tree(tmp_path, b"two\n")
    for tree in (one, two):
        install.send_program(here, tree, 10)  # type: ignore[arg-type]
    assert started(tmp_path) == b"two\n"
    assert Path(one.place).exists()
    assert {path.name for path in (tmp_path / "store").iterdir()} == {
        Path(tree.folder).name for tree in (one, two)
    }


def test_a_folder_that_lost_a_file_to_a_power_cut_is_sent_again(here: Here, tmp_path: Path) -> None:
    tree = make_tree(tmp_path, b"one\n")
    install.send_program(here, tree, 10)  # type: ignore[arg-type]
    Path(tree.folder, "deep/text").write_bytes(b"")
    assert install.missing_programs(here, [tree]) == (tree,)  # type: ignore[arg-type]
    install.send_program(here, tree, 10)  # type: ignore[arg-type]
    assert started(tmp_path) == b"one\n"


def test_what_arrives_damaged_is_not_put_in_place(here: Here, tmp_path: Path) -> None:
    tree = make_tree(tmp_path, b"one\n")
    forged = Tree(tree.name, tree.digest, "0" * 64, tree.packed)
    install.send_program(here, forged, 10)  # type: ignore[arg-type]
    assert not Path(tree.folder).exists()
    assert not (tmp_path / "bin/bob-agent").exists()


def test_a_folder_is_prepared_before_it_is_put_in_place(here: Here, tmp_path: Path) -> None:
    tree = make_tree(tmp_path, b"one\n")
    install.send_program(here, replace(tree, prepare="false"), 10)
    assert not Path(tree.folder).exists()
    install.send_program(here, replace(tree, prepare="echo two >>deep/text"), 10)
    assert started(tmp_path) == b"one\ntwo\n"


@pytest.mark.parametrize(("there", "taken"), [(("3.11", "3"), "3.11"), (("3",), "3")])
def test_bob_runs_with_the_python_that_it_was_made_for(
    tmp_path: Path, there: tuple[str, ...], taken: str
) -> None:
    for version in there:
        python = tmp_path / f"python{version}"
        python.write_text(f"#!/bin/sh\necho {version} $*\n")
        python.chmod(0o755)
    (tmp_path / "bundle.json").write_text('{"digest": "ab", "python": "3.11", "machine": "x"}\n')
    starter = tmp_path / "bob-agent"
    starter.write_bytes(archive.START.replace(b"/usr/bin/", f"{tmp_path}/".encode()))
    said = subprocess.run(
        ["sh", starter, "--part", "x"], capture_output=True, text=True, check=True
    )
    version, *arguments = said.stdout.split()
    assert version == taken
    assert arguments[-3:] == [str(tmp_path), "--part", "x"]
