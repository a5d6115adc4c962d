"""The plan and the progress of `bob upgrade --all`, and the refusal of downgrades."""

from dataclasses import replace
from pathlib import Path

import pytest

from bob.clients.consul import Check
from bob.errors import UsageError
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.catalogue import texts
from bob.state import versions
from bob.upkeep.upgrade import progress
from bob.upkeep.upgrade.plan import Stage, decide
from tests.unit.cloud.speaking import said
from tests.unit.members.server_views import view

CUSTOM = Path(__file__).parents[2] / "data/release/catalogue"


def planned(*services, release="", tls=True, **fields):
    stored = {k: v for name in ("gate", "ledger", "stamp") for k, v in texts(CUSTOM, name).items()}
    specs = {name: {"count": 1, "definition": "", "tls": tls} for name in services}
    seen = replace(view(), services=specs, **{"firewall": "{}"} | fields)
    return decide(seen, own_catalogue().extended(stored), release, galera="mariadb" in services)


def test_a_bare_cluster_is_backed_up_and_gets_no_service():
    assert list(planned().stages) == [Stage.BACKUP, Stage.NODES]


def test_backups_come_first_and_dependencies_before_their_users():
    plan = planned("keystone", "mariadb", release="epoxy", storage={"ceph": {"ready": True}})
    assert list(plan.stages) == list(Stage)
    assert plan.services.index("mariadb") < plan.services.index("keystone")
    assert (plan.warnings, plan.afterwards) == ((), ())


def test_a_custom_service_with_its_own_image_is_left_to_the_operator():
    plan = planned("gate", "stamp")
    assert plan.services == ("gate",)
    assert "bob deploy stamp --catalogue" in plan.afterwards[0]


def test_a_cloud_of_0_2_0_is_told_what_changes_and_what_is_left():
    plan = planned("compute", "mariadb", release="zed", tls=False, firewall="")
    text = " ".join((*plan.warnings, *plan.afterwards))
    for words in ("firewall.trusted", "restarts mariadb", "VNC", "bob upgrade cloud"):
        assert words in text


def test_only_the_same_unfinished_upgrade_is_resumed(tmp_path, monkeypatch):
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    monkeypatch.setattr(progress, "back_up", lambda _, file, *__: file.touch())
    first = progress.Progress.load("c1", "goal")
    first.back_up(None, print)
    first.record(Stage.BACKUP)
    assert progress.Progress.load("c1", "goal") == first
    assert progress.Progress.load("c1", "another").done == []
    first.finish()
    assert progress.Progress.load("c1", "goal").directory != first.directory
    assert (first.directory / progress.PASSPHRASE).stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("word", ["cloud", "--stage-only", "--detach"])
def test_all_stands_alone(capsys, word):
    assert "--all cannot" in said(capsys, "upgrade", "--all", word, code=2)


def test_one_newer_node_prevents_a_downgrade():
    tags = {"n1": (), "n2": ("version=0.9.0+gff",), "n3": ("version=0.10.0+g11.dirty",)}
    checks = [Check(n, "bob", "bob", "critical", "", "bob", "bob", t) for n, t in tags.items()]
    running = versions.by_node(checks).values()
    versions.refuse_downgrade(running, "0.10.0")
    with pytest.raises(UsageError, match=r"runs Bob 0\.10\.0"):
        versions.refuse_downgrade(running, "0.9.1")
