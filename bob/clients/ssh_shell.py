"""Runs a command under `/bin/sh` as root, regardless of the login shell and its output.

The login shell can be anything, and `.bashrc`, banners or sudo may print text at each login. A
fixed command line that every shell parses the same way therefore starts `/bin/sh`. That shell
prints a per-call marker on both streams, receives and runs the command, and prints the marker again
with the exit code. Only the text between the markers counts as output.
"""

from __future__ import annotations

import secrets
import shlex
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from bob.clients.ssh_errors import CHECK_HOST
from bob.errors import Permanent, Temporary
from bob.waiting import Deadline

if TYPE_CHECKING:
    import paramiko

# Neither command line contains ' \\ ! or a newline, which csh and fish parse differently. They also
# neutralise login shell settings that could affect a command: the umask, the locale, a PATH without
# sbin, and variables that make shells read files, print output or time out.
WIDE_PATH = "PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; export PATH; "
AS_ROOT = (
    f"{WIDE_PATH}LC_ALL=C; export LC_ALL; "
    "[ $(id -u) = 0 ] && exec /bin/sh -c $1; "
    "command -v sudo >/dev/null && exec sudo -n -u root /bin/sh -c $1; "
    "command -v doas >/dev/null && exec doas -n -u root /bin/sh -c $1; "
    "echo bob: there is neither sudo nor doas >&2; exit 127"
).replace("$1", '"$1"')
SHELL = (
    f"{WIDE_PATH}umask 022; unset BASH_ENV ENV CDPATH TMOUT GREP_OPTIONS; "
    "LC_ALL=C.UTF-8; export LC_ALL; "
    'w=WORD; echo "$w$w"; echo "$w$w" >&2; read -r n; c=$(head -c "$n"); '
    '(eval "$c"); n=$?; echo "$w$w $n"; echo "$w$w $n" >&2'
)


@dataclass(frozen=True)
class Result:
    """The exit code and output of a remote command."""

    code: int
    stdout: str
    stderr: str


def quote(word: str) -> str:
    """Quote a word for the shell."""
    return shlex.quote(word)


def converse(
    channel: paramiko.Channel,
    command: str,
    chunks: Iterable[bytes],
    deadline: Deadline,
    user: str = "root",
) -> Result:
    """Run `command` with `chunks` as its stdin, draining output meanwhile to avoid deadlock."""
    word, name = secrets.token_hex(8), command.split()[0]
    shell = SHELL.replace("WORD", word)
    line = f"/bin/sh -c {quote(shell)}"
    if user != "root":
        line = f"/bin/sh -c {quote(AS_ROOT)} bob {quote(shell)}"
    channel.settimeout(max(deadline.left(), 0.1))
    channel.exec_command(line)
    out, err = (_Answer(word * 2, read) for read in (channel.recv, channel.recv_stderr))
    out.begun.wait(max(deadline.left(), 0.1))
    if not out.text_began:
        if not out.ended.is_set():
            said = f"; its login shell printed: {told}" if (told := _told(out, err)) else ""
            raise Temporary(f"timed out after {deadline.seconds:.0f} s: {name}{said}")
        if not channel.status_event.wait(max(deadline.left(), 0.1)) or (
            channel.recv_exit_status() == -1
        ):
            raise Temporary("connection lost before the command started", cure=CHECK_HOST)
        err.ended.wait(max(deadline.left(), 0.1))
        raise no_shell(user, _told(out, err))
    try:
        _send(channel, f"{len(command.encode())}\n{command}".encode(), deadline)
        for chunk in chunks:
            _send(channel, chunk, deadline)
        channel.shutdown_write()
    except OSError:
        # The command may have exited without reading all input; rely on its exit code.
        if deadline.passed():
            raise
    for answer in (out, err):
        if not answer.ended.wait(max(deadline.left(), 0.1)):
            raise Temporary(f"timed out after {deadline.seconds:.0f} s: {name}")
    if out.code is None:
        raise Temporary("connection lost while a command was running", cure=CHECK_HOST)
    return Result(out.code, out.text(), err.text())


def _send(channel: paramiko.Channel, data: bytes, deadline: Deadline) -> None:
    channel.settimeout(max(deadline.left(), 0.1))
    channel.sendall(data)


class _Answer:
    """A reader that splits one stream into login noise, command output and the exit code.

    Reading stops at the second marker, even if a background process keeps the stream open.
    """

    def __init__(self, word: str, read: Callable[[int], bytes]) -> None:
        self.begun = threading.Event()
        """Set when the first marker arrives, or the stream ends without one."""
        self.ended = threading.Event()
        self.text_began = False
        self.before = b""
        self.code: int | None = None
        self._word = word.encode()
        self._data = bytearray()
        threading.Thread(target=self._drain, args=(read,), daemon=True).start()

    def text(self) -> str:
        """Return the command's output, decoded leniently since it may not be UTF-8."""
        return self._data.decode(errors="replace")

    def _drain(self, read: Callable[[int], bytes]) -> None:
        try:
            while self.code is None and (data := read(65536)):
                self._take(data)
        except (TimeoutError, OSError):
            return
        finally:
            if not self.text_began:
                self.before = bytes(self._data)
            self.ended.set()
            self.begun.set()

    def _take(self, data: bytes) -> None:
        seen = max(0, len(self._data) - len(self._word) - 8)
        self._data += data
        if not self.text_began:
            before, word, rest = self._data.partition(self._word + b"\n")
            if not word:
                self.before = bytes(self._data)
                return
            self.before, self._data, self.text_began, seen = bytes(before), rest, True, 0
            self.begun.set()
        at = self._data.find(self._word + b" ", seen)
        if at < 0:
            return
        code, newline, _ = self._data[at + len(self._word) :].partition(b"\n")
        if newline:
            self.code = int(code)
            del self._data[at:]


def _told(out: _Answer, err: _Answer) -> str:
    """Return the tail of what the host printed before the first marker."""
    both = (err.before + b"\n" + out.before).decode(errors="replace")
    return " ".join(both.split())[-500:]


def no_shell(user: str, said: str) -> Permanent:
    """Build the error for a user who can log in but cannot run commands as root.

    `said` is the host's output, from which the cause is inferred.
    """
    line = f"echo '{user} ALL=(ALL) NOPASSWD: ALL'"
    sudoers = f"{line} > /etc/sudoers.d/bob"
    if "you must have a tty" in said:
        setting = f"Defaults:{user} !requiretty"
        return Permanent(
            f"sudo requires a terminal for {user} (requiretty)",
            cure=f"As root on the host: echo '{setting}' >> /etc/sudoers.d/bob",
        )
    if "doas:" in said or ("sudo:" in said and "password" in said):
        return Permanent(
            f"{user} cannot become root without a password: {said}",
            cure=f"On the host, with the password: {line} | sudo tee /etc/sudoers.d/bob"
            if "doas:" not in said
            else f"As root on the host: echo 'permit nopass {user}' >> /etc/doas.conf",
        )
    if user != "root" and ("sudo" in said or "sudoers" in said):
        return Permanent(
            f"{user} cannot become root: {said}",
            cure=f"Set ssh.user to root, or as root on the host: apt install sudo; {sudoers}",
        )
    if "lease login as" in said:
        return Permanent(
            f"{user} may not run commands there: {said}",
            cure="Set ssh.user in the inventory to the user that the host names.",
        )
    return Permanent(
        f"{user} can log in but cannot run commands: {said or 'no output'}",
        cure=f"Try it: ssh {user}@HOST true. Check the shell of {user} in /etc/passwd, its "
        "start-up files, and ForceCommand in sshd_config.",
    )
