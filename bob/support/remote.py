"""Runs a command on a host as if it were local: streams, signals and exit status."""

from __future__ import annotations

import secrets
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from bob.clients import openssh
from bob.clients.ssh_target import Login
from bob.errors import Temporary
from bob.machine.programs import attempt

LOGIN_SECONDS, SIGNAL_SECONDS = 120, 20
SIGNALS = (
    signal.SIGHUP,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGTERM,
    signal.SIGUSR1,
    signal.SIGUSR2,
)

# The SSH client forwards no signals, and without a terminal sshd leaves the command running after a
# disconnect. This wrapper detects the disconnect when sshd closes its stderr.
RUN = """
import os, select, signal, subprocess, sys, threading
pid_file, terminal, argv = ARGS
for number in (signal.SIGINT, signal.SIGQUIT):
    signal.signal(number, lambda *_: None)
os.environ["LC_ALL"] = "C.UTF-8"
try:
    child = subprocess.Popen(argv, start_new_session=not terminal)
except OSError as error:
    print(f"{argv[0]}: {error.strerror}", file=sys.stderr)
    sys.exit(127 if isinstance(error, FileNotFoundError) else 126)
target = child.pid if terminal else -child.pid
signal.signal(signal.SIGHUP, lambda *_: os.kill(target, signal.SIGHUP))
def hang_up():
    closed = select.poll()
    closed.register(2, 0)
    closed.poll()
    os.kill(target, signal.SIGHUP)
threading.Thread(target=hang_up, daemon=True).start()
os.symlink(str(target), pid_file)
code = child.wait()
os.unlink(pid_file)
sys.exit(code if code >= 0 else 128 - code)
"""
KILL = """
import os, signal, time
for _ in range(30):
    if os.path.islink(ARGS[0]):
        os.kill(int(os.readlink(ARGS[0])), signal.Signals[ARGS[1]])
        break
    time.sleep(0.1)
"""


@dataclass(frozen=True)
class Connection:
    """A multiplexed SSH connection. `directory` is private, and deleted when it closes."""

    login: Login
    directory: Path

    def ssh(self, *options: str) -> list[str]:
        """Build an ssh command line that uses this connection. See `openssh.ssh`."""
        return openssh.ssh(self.login, "-S", str(self.directory / "ssh"), *options)

    def python(self, program: str, *arguments: object, terminal: bool = False) -> list[str]:
        """Build the command line that runs a Python program on the host as root."""
        return [*self.ssh("-t" if terminal else "-T"), openssh.python_as_root(program, arguments)]


@contextmanager
def connected(login: Login) -> Iterator[Connection]:
    """Open a multiplexed connection. Raises `Temporary` on failure; ssh prints the reason."""
    with tempfile.TemporaryDirectory(prefix="bob-on-") as directory:
        connection = Connection(login, Path(directory))
        master = [*connection.ssh("-M", "-n", "-oControlPersist=60"), "true"]
        try:
            subprocess.run(master, stdout=subprocess.DEVNULL, timeout=LOGIN_SECONDS, check=True)
        except (subprocess.SubprocessError, OSError) as error:
            raise Temporary(
                f"cannot log in to {login.name} ({login})", cure="See: bob status"
            ) from error
        try:
            yield connection
        finally:
            attempt(*connection.ssh("-O", "exit"), seconds=SIGNAL_SECONDS)


def run(connection: Connection, argv: Sequence[str], *, terminal: bool) -> int:
    """Run a command on the host as root, forwarding signals, and return its exit status.

    The status is 128 + N after signal N, and 255 if the connection is lost.
    """
    pid_file = f"/run/bob-on-{secrets.token_hex(8)}"

    def forward(number: int, _: object) -> None:
        with suppress(subprocess.TimeoutExpired):
            subprocess.run(
                connection.python(KILL, pid_file, signal.Signals(number).name),
                check=False,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=SIGNAL_SECONDS,
            )

    before = {number: signal.signal(number, forward) for number in SIGNALS}
    try:
        command = connection.python(RUN, pid_file, terminal, list(argv), terminal=terminal)
        # In a session of its own, ssh does not get the Ctrl-C that is meant for the command.
        return subprocess.call(command, start_new_session=not terminal)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
