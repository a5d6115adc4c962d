"""The runtime that all sidecars share."""

from __future__ import annotations

import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import requests

from sidecars.runtime import files, settings
from sidecars.runtime.health import answer_checks
from sidecars.runtime.process import run

DAEMON = """
import sys, time
from sidecars.runtime.daemon import Daemon, serve

class Slow(Daemon):
    interruptible = sys.argv[1] == "interruptible"
    def cycle(self):
        print("cycle", flush=True)
        sys.stdin.readline()
        print("finished")
    def shutdown(self):
        print("shutdown")

serve(Slow)
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize(
    ("kind", "rest"), [("patient", "finished\nshutdown\n"), ("interruptible", "shutdown\n")]
)
def test_a_signal_ends_a_daemon_in_order(number: int, kind: str, rest: str) -> None:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", DAEMON, kind], **pipes) as daemon:
        assert daemon.stdout.readline() == "cycle\n"
        daemon.send_signal(number)
        assert (daemon.communicate("\n", timeout=60)[0], daemon.returncode) == (rest, 0)


def test_a_failed_write_leaves_the_old_file_and_nothing_else(tmp_path: Path) -> None:
    file = tmp_path / "state"
    assert files.write_if_changed(file, "old", 0o640)
    assert not files.write_if_changed(file, "old")
    with pytest.raises(OSError, match="full"), files.replacing(file) as new:
        new.write(b"half")
        raise OSError("the disk is full")
    assert (list(tmp_path.iterdir()), file.read_text()) == ([file], "old")
    assert file.stat().st_mode & 0o777 == 0o640


@pytest.mark.parametrize(
    ("text", "why"), [("{}", "the key 'port' is missing"), ("{", "Expecting"), ("[]", "list")]
)
def test_wrong_settings_name_the_file(tmp_path: Path, text: str, why: str) -> None:
    file = tmp_path / "settings.json"
    file.write_text(text)
    with pytest.raises(settings.InvalidSettings, match=f"settings.json: .*{why}"):
        settings.load(file, lambda body: body["port"])


def test_the_health_endpoint_answers_get_and_post() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    answer_checks(address, lambda path: (503, path))
    for method, body, status in (
        ("GET", b"", 503),
        ("POST", b"x" * 300_000, 503),
        ("PUT", b"", 501),
    ):
        answer = requests.request(method, f"http://{address}/why", data=body, timeout=60)
        assert (answer.status_code, answer.text == "/why\n") == (status, status == 503)


def test_a_failed_command_is_an_os_error() -> None:
    with pytest.raises(OSError, match=r"sh -c .*: why"):
        run("sh", "-c", "echo why >&2; exit 3")
    with pytest.raises(TimeoutError, match="sleep 60: timed out"):
        run("sleep", "60", seconds=0.01)
