"""Which images a host no longer keeps."""

from __future__ import annotations

from pathlib import Path

import pytest

from bob.agent.images import IDLE_SECONDS, look
from bob.agent.machine import Machine, Ran
from bob.errors import Temporary

HUB = "registry.example:8595/bob"


class Host(Machine):
    """With these images, by id; `used` have a container."""

    def __init__(self, **images: str) -> None:
        super().__init__()
        self.images, self.used, self.code = images, set[str](), 0

    def run(self, *argv: str, timeout: float) -> Ran:
        match argv[1:]:
            case ("--version",):
                return Ran(0, "")
            case ("image", "ls", *_):
                return Ran(self.code, "\n".join(f"{i} {name}" for i, name in self.images.items()))
            case ("ps", *_):
                return Ran(0, "\n".join(self.used))
            case ("inspect", *_):
                return Ran(0, "\n".join(argv[4:]))
            case ("image", "rm", name):
                gone = [i for i, line in self.images.items() if name.split("@")[-1] in line.split()]
                assert not {*gone} & self.used
                self.images = {i: line for i, line in self.images.items() if i not in gone}
        return Ran(0, "")


@pytest.fixture
def host() -> Host:
    return Host(
        old=f"{HUB}/glance <none> sha256:1",
        new=f"{HUB}/glance <none> sha256:2",
        only=f"{HUB}/redis <none> sha256:3",
        theirs="registry.example:5000/web 1 sha256:4",
        built="bob-demo 1 <none>",
    )


def test_what_nothing_runs_for_long_goes_but_not_the_latest(host: Host, tmp_path: Path) -> None:
    file = tmp_path / "images.json"
    late, host.images = host.images, {"old": host.images["old"]}
    host.used = {"old"}
    look(host, file, lambda: 0.0)
    host.images = late
    for now in (1.0, IDLE_SECONDS):  # it still runs
        assert look(host, file, lambda now=now: now) == []
    host.used = set()
    assert look(host, file, lambda: 2 * IDLE_SECONDS - 1) == []
    assert look(host, file, lambda: 2 * IDLE_SECONDS) == [f"{HUB}/glance@sha256:1"]
    assert host.images.keys() == late.keys() - {"old"}
    assert look(host, file, lambda: 9 * IDLE_SECONDS) == []


def test_a_damaged_file_begins_anew_and_docker_may_be_down(host: Host, tmp_path: Path) -> None:
    file = tmp_path / "images.json"
    file.write_text('{"old": [')
    assert look(host, file, lambda: 9 * IDLE_SECONDS) == []
    host.code = 1
    with pytest.raises(Temporary):
        look(host, file, lambda: 0.0)


def test_images_are_removed_on_a_full_disk(host, tmp_path, monkeypatch):
    file = tmp_path / "images.json"
    look(host, file, lambda: 0.0)
    host.images["newest"] = f"{HUB}/glance <none> sha256:5"
    monkeypatch.setattr(
        "bob.agent.images.write_private", lambda *_: Path("/dev/full").write_text("x")
    )
    assert f"{HUB}/glance@sha256:1" in look(host, file, lambda: 2 * IDLE_SECONDS)
