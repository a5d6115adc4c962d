"""What a real haproxy has loaded is what the file says, however fast the file changes."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.waiting import sleep, wait_for
from tests.contract.clients.loopback_agents import free_ports

JOB = Path(__file__).parents[4] / "jobs" / "haproxy"
SOON = 30.0
CONFIG = """\
global
  hard-stop-after {grace}s
  stats socket "unix@${{ADMIN_SOCKET}}" level admin expose-fd listeners
defaults
  mode http
  timeout client 60s
  timeout connect 5s
  timeout server 5s
frontend http
  bind 127.0.0.1:{port}
  http-request return status 200 content-type text/plain string {word}
backend web
  server s1 {server}
"""
CHANGES_THE_FILE = """\
#!/bin/sh
[ ! -e meanwhile.cfg ] || mv meanwhile.cfg haproxy.cfg
exec {haproxy} "$@"
"""


class Entry:
    """The task of the job with its file, and a haproxy for which `meanwhile` comes in between."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (self.port,) = free_ports(1)
        self.grace = 1
        (folder / "public.pem").write_text("")
        program = folder / "bin" / "haproxy"
        program.parent.mkdir()
        program.write_text(CHANGES_THE_FILE.format(haproxy=shutil.which("haproxy")))
        program.chmod(0o755)
        self._environment = {
            "PATH": f"{program.parent}:{os.environ['PATH']}",
            "NOMAD_TASK_DIR": str(folder),
            "NOMAD_SECRETS_DIR": str(folder),
            "ADMIN_SOCKET": f"sockets/{self.port}.sock",  # relative, because its length is limited
            "RELOAD": (JOB / "reload.sh").read_text(),
        }
        self._process: subprocess.Popen[bytes] | None = None

    def write(self, word: str, server: str = "127.0.0.1:1", *, name: str = "haproxy.cfg") -> None:
        text = CONFIG.format(port=self.port, word=word, server=server, grace=self.grace)
        part = self.folder / "part"
        part.write_text(text)
        part.rename(self.folder / name)

    def start(self) -> None:
        argv = ["/bin/sh", "-c", (JOB / "start.sh").read_text()]
        self._process = subprocess.Popen(argv, env=self._environment)

    def begin_reload(self) -> subprocess.Popen[bytes]:
        argv = ["/bin/sh", "-c", self._environment["RELOAD"]]
        return subprocess.Popen(argv, env=self._environment)

    def reload(self) -> None:
        script = self.begin_reload()
        if code := script.wait(SOON):
            raise subprocess.CalledProcessError(code, script.args)

    def says(self, word: str) -> None:
        wait_for(lambda: self.answer() == word, what=word, deadline=SOON)

    def answer(self) -> str:
        """One word, "" when nobody answers."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}", timeout=5) as answer:
                return str(answer.read().decode())
        except OSError:
            return ""

    def workers(self) -> list[str]:
        ident = int((self.folder / "haproxy.pid").read_text())
        return Path(f"/proc/{ident}/task/{ident}/children").read_text().split()

    def stop(self) -> None:
        """Begin a graceful stop, as Nomad does."""
        assert self._process is not None
        self._process.send_signal(signal.SIGUSR1)

    def kill(self) -> None:
        assert self._process is not None
        self._process.kill()

    def wait(self) -> int:
        assert self._process is not None
        return self._process.wait(SOON)

    def end(self) -> None:
        if self._process:
            self._process.terminate()
            self._process.wait(SOON)


@pytest.fixture
def entry(tmp_path: Path) -> Iterator[Entry]:
    made = Entry(tmp_path)
    yield made
    made.end()


def test_a_file_that_changes_and_changes_back_while_it_is_loaded(entry: Entry) -> None:
    """All services are deployed anew: what goes and comes back is in the file, not, and again."""
    entry.write("old")
    entry.write("between", name="meanwhile.cfg")
    entry.start()
    wait_for(entry.answer, what="an answer", deadline=SOON)
    entry.write("old")
    entry.reload()
    entry.says("old")


def test_a_change_while_the_task_starts_is_made_up_for(entry: Entry) -> None:
    """Nomad runs no script for it."""
    entry.write("old")
    entry.write("new", name="meanwhile.cfg")
    entry.start()
    entry.says("new")


def test_a_change_for_which_no_script_ran_is_loaded(entry: Entry) -> None:
    """Nomad gives a script up that takes too long."""
    entry.write("old")
    entry.start()
    entry.says("old")
    for word in ("new", "newer"):
        entry.write(word)
        entry.says(word)


def test_many_changes_at_once(entry: Entry) -> None:
    """All services are deployed side by side: haproxy is told of the next one while it reloads."""
    entry.write("old")
    entry.start()
    entry.says("old")
    for number in range(10):
        scripts = []
        for word in ("one", "two", "last"):
            entry.write(f"{word}{number}")
            scripts.append(entry.begin_reload())
            sleep(0.03 * (number % 4))
        assert [script.wait(SOON) for script in scripts] == [0, 0, 0]
        entry.says(f"last{number}")


def test_what_cannot_be_loaded_now_is_loaded_later(entry: Entry) -> None:
    """The port of a new service is in use for a while."""
    entry.write("old")
    entry.start()
    entry.says("old")
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        entry.write("new", f"127.0.0.1:1\nfrontend second\n  bind 127.0.0.1:{port}")
        with pytest.raises(subprocess.CalledProcessError):
            entry.reload()
        entry.says("old")
    entry.says("new")


def test_a_new_layout_is_loaded_and_another_instance_is_not(entry: Entry) -> None:
    entry.write("old")
    entry.start()
    entry.says("old")
    entry.write("new")
    entry.reload()
    entry.says("new")
    wait_for(lambda: len(entry.workers()) == 1, what="the old worker's end", deadline=SOON)
    before = entry.workers()
    another = "192.0.2.9:80"
    entry.write("new", another)
    entry.reload()
    assert entry.workers() == before
    assert another not in (entry.folder / "loaded.cfg").read_text()


def test_what_haproxy_refuses_is_not_loaded(entry: Entry) -> None:
    entry.write("old")
    entry.start()
    entry.says("old")
    entry.write("new words that make no sense")
    with pytest.raises(subprocess.CalledProcessError):
        entry.reload()
    entry.says("old")
    entry.write("new")
    entry.reload()
    entry.says("new")


def test_a_change_does_not_restart_a_haproxy_that_is_stopping(entry: Entry) -> None:
    """A drain stops HAProxy and changes its configuration at the same time."""
    entry.grace = 60
    entry.write("old")
    entry.start()
    entry.says("old")
    with socket.create_connection(("127.0.0.1", entry.port), SOON) as client:
        client.sendall(b"GET / HTTP/1.1\r\n")
        entry.says("old")  # so the earlier connection has been accepted
        entry.stop()
        entry.says("")
        entry.write("new")
        entry.begin_reload().wait(SOON)
        assert entry.answer() == ""
        client.sendall(b"Host: a\r\n\r\n")
        assert client.makefile("rb").read().endswith(b"old")
    assert entry.wait() == 0


@pytest.mark.parametrize("reloads", [False, True])
def test_a_stop_during_a_start_or_reload_is_not_lost(entry: Entry, reloads: bool) -> None:
    """The master re-executes itself after it forks a worker, and drops signals meanwhile."""
    entry.write("old")
    entry.start()
    word = "old"
    if reloads:
        entry.says(word)
        entry.write(word := "new")
        script = entry.begin_reload()
    wait_for(lambda: entry.answer() == word, what=word, deadline=SOON, interval=0.001)
    entry.stop()
    assert entry.wait() == 0
    assert entry.answer() == ""
    if reloads:
        script.wait(SOON)


def test_haproxy_ends_when_its_task_is_killed(entry: Entry) -> None:
    """Otherwise it would keep serving an old configuration beside its successor."""
    entry.write("old")
    entry.start()
    entry.says("old")
    entry.kill()
    entry.says("")
