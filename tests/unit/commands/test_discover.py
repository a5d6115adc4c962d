"""`bob init HOST…` where no host needs to be asked: what is wrong is said at once."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path

import pytest

from bob.__main__ import run
from bob.commands._discover import InitOptions, _refuse_own, cluster_of
from bob.errors import UsageError
from tests.unit.inventory.files import GOOD

HOSTS = ["root@10.101.0.11", "10.101.0.12", "root@10.101.0.13"]


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("BOB_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    file = tmp_path / "cluster.yaml"
    file.write_text(GOOD)
    return file


def test_the_same_hosts_go_on_with_the_file_as_it_was_edited(file: Path) -> None:
    file.write_text(GOOD.replace("zone: a", "zone: cellar"))
    cluster, _ = cluster_of(HOSTS[::-1], file, InitOptions(), yes=False)
    assert cluster.nodes[0].zone == "cellar"


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ([*HOSTS[:2], "10.101.0.14"], "not in the file: 10.101.0.14; only in the file: n3"),
        ([*HOSTS, "10.101.0.14"], "(not in the file: 10.101.0.14)"),
        ([*HOSTS, "--cluster", "c2"], "describes the cluster c1; it was not changed"),
        ([*HOSTS, "--key", "none"], "the SSH key none does not exist"),
        ([*HOSTS, "-f", "new.yaml"], "Cannot prompt: there is no terminal"),
        ([*HOSTS, "-f", "none/new.yaml", "--yes"], "the directory"),
        ([*HOSTS, "-f", "new.yaml", "--cluster", "A"], "'A' is not a DNS label"),
        ([*HOSTS[:2], HOSTS[0]], "are the same host"),
        (["--cluster", "c2"], "apply only with HOST arguments"),
    ],
)
def test_what_cannot_be_is_refused_and_nothing_is_written(
    file: Path, capsys: pytest.CaptureFixture[str], words: list[str], said: str
) -> None:
    assert run(["init", *words]) == 2
    assert said in " ".join(capsys.readouterr().err.split())
    assert file.read_text() == GOOD
    assert [path.name for path in file.parent.glob("*.yaml")] == ["cluster.yaml"]


def test_a_newcomer_is_told_how_to_begin(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file.unlink()
    assert run(["init"]) == 2
    assert "bob init root@10.0.0.11" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("claims", "said"),
    [
        (["c1 01A", "c1 01A"], "these hosts are already in the cluster c1"),
        (["c1 01A", ""], "already in the cluster c1: h1"),
        (["c1 01B", "c9 01A", ""], ""),
    ],
)
def test_hosts_of_a_cluster_that_was_made_here(file: Path, claims: list[str], said: str) -> None:
    folder = file.parent / "state/clusters/c1"
    folder.mkdir(parents=True)
    (folder / "cluster-id").write_text("01A\n")
    given = {f"h{number}": claim for number, claim in enumerate(claims, start=1)}
    with pytest.raises(UsageError, match=said) if said else nullcontext():
        _refuse_own(given)
