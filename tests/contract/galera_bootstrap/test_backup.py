"""Backups of real servers: taken from one node, kept and tried on another one, and brought back."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from bob.database.work import certificate
from galera_bootstrap.backup import archive
from tests.contract.galera_bootstrap.site import Site
from tests.contract.hosts import NETWORK

pytestmark = pytest.mark.full
AT = f"{NETWORK}.3:3309"
NAME = "20261121-030000"
LABEL = {"service": "mariadb", "backup": NAME}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with Site(tmp_path_factory.mktemp("backup")) as made:
        shown = certificate()
        for node in made.nodes.values():
            for folder in ("backups", "restored", "secrets", "host"):
                (node.root / folder).mkdir(exist_ok=True)
            for name, text in shown.items():
                (node.root / f"secrets/{name}.pem").write_text(text)
        made.power_on()
        made.wait_for()
        yield made


def begin(site: Site, name: str, does: str, /, **what: object) -> subprocess.Popen[str]:
    node = site.nodes[name]
    inside = (
        f'unset TMPDIR; mount -t proc proc {node.root}/proc && exec chroot {node.root} env '
        'PYTHONPATH=/local PYTHONDONTWRITEBYTECODE=1 NOMAD_SECRETS_DIR=/secrets '
        'python3 /local/backup.py "$@"'
    )  # fmt: skip
    return subprocess.Popen(
        [
            "ip", "netns", "exec", node.space, "unshare", "--mount", "--pid", "--fork",
            "--kill-child", "sh", "-c", inside, "sh", does, json.dumps(what),
        ],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip


def end(process: subprocess.Popen[str]) -> dict[str, Any]:
    out, said = process.communicate(timeout=300)
    assert process.returncode == 0, said
    found: dict[str, Any] = json.loads(out)
    return found


def kept(site: Site, name: str) -> list[str]:
    return sorted(path.name for path in (site.nodes[name].root / "backups").iterdir())


def test_a_backup_is_made_tried_and_brought_back(site: Site) -> None:
    first = site.nodes[site.writer()]
    first.sql("INSERT INTO t.rows VALUES (1), (2), (3)")
    keeper = begin(site, "n3", "keep", at=AT, backup=NAME, others=[])
    end(begin(site, "n2", "send", to=AT, label=LABEL))
    told = end(keeper)
    assert told["label"] == LABEL
    assert told["tables"] > 1
    assert kept(site, "n3") == [f"{NAME}.backup"]
    first.sql("DELETE FROM t.rows")
    site.wait_for()

    # The node with the backup begins anew with it, as the robot has it done.
    made = end(begin(site, "n3", "unfold", backup=NAME))
    site.power_off()
    root = site.nodes["n3"].root
    shutil.copytree(root / "var/lib/mysql", root / "host/mariadb")
    shutil.copytree(root / "restored", root / "host/mariadb-restored")
    for _ in range(2):  # another leader does it once more
        end(begin(site, "n3", "swap", name="before", epoch=9))
    assert (root / "host/mariadb-aside/before/grastate.dat").exists()
    state = (root / "host/mariadb/grastate.dat").read_text()
    assert made["cluster"] in state
    assert (root / "host/mariadb/bob-epoch").read_text() == "9\n"
    for _ in range(2):
        end(begin(site, "n3", "back", name="before"))
    assert made["cluster"] not in (root / "host/mariadb/grastate.dat").read_text()
    assert made["cluster"] in (root / "host/mariadb-restored/grastate.dat").read_text()


def test_half_a_backup_is_none(site: Site) -> None:
    keeper = begin(site, "n3", "keep", at=AT, backup="20261121-040000", others=[NAME])
    sender = begin(site, "n2", "send", to=AT, label=LABEL)  # there is no server any more
    assert "mariadb-backup failed" in sender.communicate(timeout=300)[1]
    told = keeper.communicate(timeout=300)[1]
    assert "truncated" in told or "reset by peer" in told  # the sender left unread data
    assert kept(site, "n3") == [f"{NAME}.backup"]


def test_a_damaged_backup_is_refused(site: Site) -> None:
    file: Path = site.nodes["n3"].root / "backups" / f"{NAME}{archive.ENDING}"
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)
    assert "damaged" in begin(site, "n3", "unfold", backup=NAME).communicate(timeout=300)[1]
