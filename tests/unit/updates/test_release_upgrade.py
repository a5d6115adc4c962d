"""A host's move to the next Debian, with apt played by the test."""

from types import SimpleNamespace

import pytest

from bob.agent import release_upgrade
from bob.agent.machine import Machine
from bob.errors import Permanent, UsageError
from bob.machine.debian import named
from bob.offline import debs
from bob.services.catalogue import own_catalogue
from bob.updates import release

TRIXIE = named("13")
SOURCES = "deb http://mirror.example/debian {0} main\n"
PLAN = "Inst base-files [12.4] (13.8 Debian)\nRemv libssl3 [3.0]\n"


@pytest.mark.parametrize(
    "text",
    [
        SOURCES,
        "deb [signed-by=/k/bookworm-key.gpg] http://bookworm.example/bookworm\t{0}-security main",
        "URIs: http://mirror.example/bookworm/\r\nSuites:{0} {0}-proposed-updates\r\n",
    ],
)
def test_only_the_suites_of_a_source_change(text):
    assert release.with_release(text.format("bookworm"), TRIXIE) == text.format("trixie")


def test_servers_come_first_and_there_is_no_way_back():
    assert release.request("trixie", "abc", "c") == {"hosts": ["c", "a", "b"], "debian": "13"}
    with pytest.raises(UsageError):
        release.request("12", "abc", "c")


@pytest.fixture
def host(tmp_path, monkeypatch):
    for each in (
        "etc/apt",
        "run",
        "usr",
        "var/cache",
        release_upgrade.BOB_DATA_DIR.relative_to("/"),
    ):
        (tmp_path / each).mkdir(parents=True)
    (version := tmp_path / "etc/os-release").write_text('VERSION_ID="12"')
    made = SimpleNamespace(sources=tmp_path / "etc/apt/sources.list", plan=PLAN, fails=False)
    made.sources.write_text(SOURCES.format("bookworm"))

    def install(*_):
        version.write_text('VERSION_ID="13"')
        if made.fails:
            raise Permanent("apt failed")

    monkeypatch.setattr(release_upgrade, "call", lambda *_, **__: made.plan)
    monkeypatch.setattr(release_upgrade, "install", install)
    made.run = lambda **args: release_upgrade.run(
        SimpleNamespace(machine=Machine(tmp_path), args=args), TRIXIE
    )
    return made


def test_no_package_that_bob_or_the_host_needs_may_be_removed(host):
    needed = sorted((*debs.wanted(own_catalogue()), "openssh-server", "python3.11"))
    host.plan += "".join(f"Remv {name}:amd64 [1]\n" for name in (*needed, "libssl3"))
    with pytest.raises(Permanent) as refusal:
        host.run()
    assert str(refusal.value).startswith(f"Debian 13 would remove {', '.join(needed)}")


def test_nothing_changes_before_the_drain(host):
    assert host.run(upgrade=True).disruption == "Debian 13"
    assert host.sources.read_text() == SOURCES.format("bookworm")


@pytest.mark.parametrize(
    ("plan", "reason"), [("", "do not lead to"), (f"{PLAN}Remv ceph-osd [16]", "remove ceph-osd$")]
)
def test_a_harmful_plan_is_refused(host, plan, reason):
    host.plan = plan
    with pytest.raises(Permanent, match=reason):
        host.run(upgrade=True, drained=True)
    assert host.sources.read_text() == SOURCES.format("bookworm")


def test_an_interrupted_upgrade_is_continued(host):
    host.fails = True
    with pytest.raises(Permanent):
        host.run(upgrade=True, drained=True)
    host.fails = False
    assert host.run().due
    assert host.run(upgrade=True, drained=True) is host.run() is None
    assert host.sources.read_text() == SOURCES.format("trixie")
