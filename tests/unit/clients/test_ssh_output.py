"""What a command on another host says, and what is no answer of it."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bob.clients.ssh_shell import Result, converse, no_shell
from bob.errors import Permanent, Temporary
from bob.waiting import Deadline

NOISE = """
echo Welcome; echo "mail: 3 new" >&2
umask 077; set -e; export PATH=/nowhere TMOUT=1 CDPATH=/
trap 'echo bye; echo bye >&2' EXIT
"""


class Channel:
    """A login whose shell is bash, here; it reads `rc` first, as it does in a login by SSH."""

    def __init__(self, rc: Path, programs: Path) -> None:
        self._rc = rc
        self._path = f"{programs}:/usr/bin:/bin"
        self._shell: subprocess.Popen[bytes]
        self.status_event = threading.Event()
        self.status_event.set()

    def exec_command(self, command: str) -> None:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        environment = {"BASH_ENV": str(self._rc), "PATH": self._path}
        self._shell = subprocess.Popen(["bash", "-c", command], env=environment, **pipes)

    def recv(self, size: int) -> bytes:
        assert self._shell.stdout
        return self._shell.stdout.read1(size)  # type: ignore[attr-defined]

    def recv_stderr(self, size: int) -> bytes:
        assert self._shell.stderr
        return self._shell.stderr.read1(size)  # type: ignore[attr-defined]

    def sendall(self, data: bytes) -> None:
        assert self._shell.stdin
        self._shell.stdin.write(data)
        self._shell.stdin.flush()

    def shutdown_write(self) -> None:
        assert self._shell.stdin
        self._shell.stdin.close()

    def recv_exit_status(self) -> int:
        """As paramiko has it: -1 when the connection was lost."""
        return max(self._shell.wait(), -1)

    def settimeout(self, seconds: float) -> None:
        pass


Ask = Callable[..., Result]


@pytest.fixture
def ask(tmp_path: Path) -> Ask:
    """`ask(rc, command, *chunks, user=…)`: the result on a host with this `.bashrc`."""

    def run(rc: str, command: str, *chunks: bytes, user: str = "root") -> Result:
        (tmp_path / "rc").write_text(rc)
        channel: Any = Channel(tmp_path / "rc", tmp_path / "bin")
        return converse(channel, command, chunks, Deadline(30), user)

    return run


@pytest.mark.parametrize("rc", ["", NOISE, "set -v -x", "cat >/dev/null & sleep 3 &"])
def test_what_the_login_shell_says_and_sets_is_no_part_of_the_answer(ask: Ask, rc: str) -> None:
    script = b"echo out; echo err >&2; umask; echo $TMOUT$CDPATH; exit 7"
    assert ask(rc, "sh -s", script) == Result(7, "out\n0022\n\n", "err\n")


def test_a_command_keeps_every_letter_and_what_it_reads(ask: Ask) -> None:
    command = "printf '%s|' 'a!b' \"it's\" 'c\\\\d' é\ncat"
    assert (
        ask(NOISE, command, b"x" * 100_000, b"\n").stdout == f"a!b|it's|c\\\\d|é|{'x' * 100_000}\n"
    )


def test_output_that_is_not_utf8_is_read_all_the_same(ask: Ask) -> None:
    found = ask("", "printf 'Ger\\344t'; printf 'unzul\\344ssig' >&2; exit 1")
    assert found == Result(1, "Ger\ufffdt", "unzul\ufffdssig")


def test_a_login_that_runs_no_commands_tells_what_it_says_instead(ask: Ask) -> None:
    forced = 'echo "Please login as the user debian rather than the user root."; exit 142'
    with pytest.raises(Permanent, match="Please login as the user debian") as refused:
        ask(forced, "true")
    assert "ssh.user" in refused.value.cure


def test_a_connection_that_is_lost_at_once_is_no_refusal(ask: Ask) -> None:
    with pytest.raises(Temporary, match="connection lost before"):
        ask("kill -9 $$", "true")


@pytest.mark.parametrize("program", ["sudo", "doas"])
def test_what_sudo_says_is_no_part_of_the_answer(ask: Ask, tmp_path: Path, program: str) -> None:
    """It warns at each call when a host cannot resolve its own name."""
    (tmp_path / "bin").mkdir()
    scripts = {
        "id": "echo 1000",
        program: 'echo Respect; echo "no such host" >&2; shift 3; BY=it exec "$@"',
    }
    for name, script in scripts.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    assert ask("umask 077", "sh -s", b"echo $BY; exit 3", user="admin") == Result(3, "it\n", "")


@pytest.mark.parametrize(
    ("said", "problem", "cure"),
    [
        ("sudo: a password is required", "without a password", "NOPASSWD: ALL' | sudo tee"),
        ("sudo: unable to resolve host n1 sudo: a password is required", "password", "NOPASSWD"),
        ("sudo: sorry, you must have a tty to run sudo", "requiretty", "!requiretty"),
        ("admin is not in the sudoers file.", "cannot become root", "sudoers.d/bob"),
        ("bob: there is neither sudo nor doas", "cannot become root", "apt install sudo"),
        ("doas: Authentication required", "without a password", "doas.conf"),
        ("This account is currently not available.", "but cannot run commands", "/etc/passwd"),
    ],
)
def test_why_there_are_no_root_rights(said: str, problem: str, cure: str) -> None:
    error = no_shell("admin", said)
    assert problem in str(error)
    assert cure in error.cure
