"""Packages that hosts lack: what apt says becomes a cause and a cure, and its lock a name."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from bob.clients.ssh import Result
from bob.errors import DeadlinePassed
from bob.provision.host import packages
from bob.provision.host.packages import NotInstallable, Offer
from bob.waiting import Clock, Deadline
from tests.fakes.sim_clock import SimClock

LOCKED = "dpkg: error: dpkg frontend lock was locked by another process with pid 42\n"
DONE = Result(0, "", "")


class Apt:
    """A host whose package manager gives these answers, the last one for ever."""

    name = "n1"

    def __init__(self, *answers: Result) -> None:
        self._answers = list(answers)
        self.scripts: list[str] = []

    def run(self, script: str, **_: object) -> Result:
        self.scripts.append(script)
        return self._answers.pop(0) if len(self._answers) > 1 else self._answers[0]


def install(host: Any, seconds: float = 600) -> list[str]:
    """What is said while curl is installed."""
    said: list[str] = []
    time = SimClock()
    packages.install(host, ["curl"], said.append, Deadline(seconds, Clock(time.now, time.advance)))
    return said


def test_what_apt_offers_names_packages_mirrors_and_size() -> None:
    text = (
        "'http://deb.debian.org/debian/pool/main/c/curl/curl_7.88_amd64.deb' curl_7.88_amd64.deb "
        "315336 SHA256:aa\n"
        "'http://deb.debian.org/debian/pool/main/r/runc/runc_1.1%2bds_amd64.deb' "
        "runc_1.1+ds_amd64.deb 1000 MD5Sum:bb\n"
    )
    host: Any = Apt(Result(0, text, ""))
    assert packages.offer(host, ["curl"]) == Offer(("curl", "runc"), ("deb.debian.org",), 316336)


@pytest.mark.parametrize(
    ("said", "cause", "cure"),
    [
        (
            "W: Failed to fetch http://m/x  Temporary failure resolving 'm'\nE: Unable to locate\n",
            "its package mirror is unreachable: W: Failed to fetch http://m/x",
            "or install by hand: curl",
        ),
        ("E: timed out\nE: Unable to locate package curl", "mirror is unreachable", "by hand"),
        ("E: Unable to locate package curl", "none of the host's package sources has them", "main"),
        (
            "E: Package 'curl' has no installation candidate",
            "none of the host's package sources",
            "main",
        ),
        (
            "W: Failed to fetch http://x  404\nE: Unable to correct problems, held packages",
            "a held or conflicting package blocks it: E: Unable to correct problems",
            "apt-mark showhold",
        ),
        ("E: Packages need to be removed but remove is disabled.", "blocks it", "-s install curl"),
        ("E: You don't have enough free space in /var/cache/apt/archives/.", "disk is full", "df"),
        ("dpkg: error: x: Read-only file system", "file system is read-only", "remount"),
        (
            "E: Release file for http://m/x is not valid yet",
            "its clock is behind",
            "date -s",
        ),
        ("E: Sub-process /usr/bin/dpkg returned an error code (1)", "is broken", "--configure -a"),
        ("E: Something new", "cannot install curl: E: Something new", "apt-get install curl"),
        ("", "apt-get exited with status 100", "apt-get install curl"),
    ],
)
def test_a_refusal_of_apt_has_a_cause_and_a_cure(said: str, cause: str, cure: str) -> None:
    host: Any = Apt(Result(100, "", said))
    for ask in (packages.offer, packages.install):
        with pytest.raises(NotInstallable) as error:
            ask(host, ["curl"])
        assert str(error.value).startswith("n1: cannot install curl: ")
        assert cause in str(error.value)
        assert cure in error.value.cure


def test_whoever_uses_the_package_manager_is_named_once_and_waited_for() -> None:
    upgrade = Result(1, "42 /usr/bin/python3 /usr/bin/unattended-upgrade --download-only ", LOCKED)
    person = Result(1, "43 apt install vim ", LOCKED)
    host = Apt(upgrade, upgrade, person, DONE)
    assert install(host) == [
        "n1: waiting for unattended-upgrade (42) to release the package manager",
        "n1: waiting for apt (43) to release the package manager",
    ]
    assert len(host.scripts) == 4


def test_the_wait_for_a_package_manager_ends_with_the_name_of_who_has_it() -> None:
    with pytest.raises(DeadlinePassed, match=r"has been locked for too long, by apt \(43\)"):
        install(Apt(Result(1, "43 apt install vim ", LOCKED)), seconds=60)


@pytest.mark.parametrize(
    ("kernel", "programs", "lacks"),
    [("Y", [], True), ("Y", ["apparmor_parser"], False), ("N", [], False), ("", [], False)],
)
def test_docker_needs_who_loads_the_rules_that_the_kernel_has(
    tmp_path: Path, kernel: str, programs: list[str], lacks: bool
) -> None:
    enabled = tmp_path / "enabled"
    if kernel:
        enabled.write_text(f"{kernel}\n")
    for name in programs:
        (tmp_path / name).touch(mode=0o755)
    (tmp_path / "cat").symlink_to("/bin/cat")
    script = packages.NEEDS["apparmor"].replace(packages.APPARMOR, str(enabled))
    done = subprocess.run(["/bin/sh", "-c", script], env={"PATH": str(tmp_path)}, check=False)
    assert bool(done.returncode) is lacks


def test_nothing_to_install_asks_nobody() -> None:
    host: Any = Apt(DONE)
    packages.install(host, [])
    assert host.scripts == []


@pytest.mark.parametrize(
    ("lacks", "broken"), [((), False), (("curl",), False), (("curl", "python3"), True)]
)
def test_only_what_our_programs_need_must_work_afterwards(lacks: Any, broken: bool) -> None:
    if broken:
        with pytest.raises(NotInstallable, match="n1: python3 is installed, but does not work"):
            packages.refuse_incomplete("n1", lacks)
    else:
        packages.refuse_incomplete("n1", lacks)
