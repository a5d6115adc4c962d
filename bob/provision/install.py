"""Idempotent installation of files, programs and directory trees on a host.

A program is transferred once, verified against its SHA-256 on the host, and only then moved into a
content-addressed directory under `STORE`. `BIN` holds symlinks into the store. A probe therefore
only needs to check names, and a corrupt transfer is never executed.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import tarfile
import threading
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Protocol

from bob.clients.ssh import Host, quote
from bob.provision.agents import BIN_DIR as BIN
from bob.provision.rendering import NodeFile

STORE = "/opt/bob/store"
# Holds a marker file for each unit whose configuration changed after it started, so that an
# interrupted run can finish the restarts. A reboot clears the markers and restarts the units.
STALE = "/run/bob/stale"
NEW = ".bob-new"  # suffix of an uploaded file before it is renamed into place
# Two sshd packets. paramiko copies the rest of a chunk for every packet, which doubled the transfer
# time with 1 MB chunks.
CHUNK = 2 * (32 * 1024 - 64)


class Program(Protocol):
    """A program that is transferred as a Debian archive and run through a symlink in `BIN`."""

    @property
    def name(self) -> str:
        """The name of the symlink."""

    @property
    def packed(self) -> Path:
        """The local path of the archive."""

    @property
    def place(self) -> str:
        """The symlink's target, a non-empty executable file."""

    @property
    def whole(self) -> str:
        """A shell test that succeeds if the installed files are intact."""

    @property
    def keep(self) -> str:
        """A shell script that verifies the archive on its stdin and unpacks it into `STORE`.

        The script is idempotent and safe to interrupt.
        """

    @property
    def link(self) -> str:
        """A shell script that activates the stored program by updating the symlink."""


@dataclass(frozen=True)
class Binary:
    """A single-file program: its SHA-256 and the Debian archive that contains it."""

    name: str
    sha256: str
    packed: Path

    @property
    def place(self) -> str:
        return f"{STORE}/{self.name}-{self.sha256[:16]}/{self.name}"

    @property
    def whole(self) -> str:
        """A test that the file is not empty, as it can be after a power loss."""
        return f"[ -s {quote(self.place)} ]"

    @property
    def keep(self) -> str:
        """A script that verifies the archive and unpacks the binary into `STORE`.

        The binary itself was verified when the archive was built. It is four times as large, so
        hashing it again would take longer than the transfer.
        """
        folder = self.place.rsplit("/", 1)[0]
        return (
            f"set -e; umask 022; mkdir -p {folder}; cd {folder}; rm -rf .part.*; t=.part.$$; "
            "trap 'rm -rf $t' EXIT; mkdir $t; cat >$t/deb; "
            + verify("$t/deb", _sum(self.packed), self.name)
            + f"dpkg-deb -x $t/deb $t; chmod 755 $t/{self.name}; mv -f $t/{self.name} {self.name}"
        )

    @property
    def link(self) -> str:
        return f"mkdir -p {BIN}; ln -sfn {self.place} {BIN}/{self.name}"


def _sum(file: Path) -> str:
    """Return an archive's SHA-256, computed once for all hosts."""
    state = file.stat()
    with _one_sum:
        return _sum_of(file, state.st_size, state.st_mtime_ns)


_one_sum = threading.Lock()


@lru_cache(maxsize=16)
def _sum_of(file: Path, size: int, changed: int) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()


def verify(file: str, sha256: str, name: str) -> str:
    """Return a script that deletes the file and fails if its SHA-256 does not match."""
    return (
        # openssl uses the CPU's SHA instructions; sha256sum takes three times as long.
        f"if command -v openssl >/dev/null; then s=$(openssl dgst -sha256 -r {file}); "
        f"else s=$(sha256sum {file}); fi; "
        f'if [ "${{s%% *}}" != {sha256} ]; then rm -f {file}; '
        f'echo "{name}: checksum differs after transfer" >&2; exit 1; fi; '
    )


def missing_programs(host: Host, programs: Iterable[Program]) -> tuple[Program, ...]:
    """Return the programs that are not both intact in `STORE` and linked from `BIN`."""
    programs = tuple(programs)
    lines = []
    for number, program in enumerate(programs):
        link, place = quote(f"{BIN}/{program.name}"), quote(program.place)
        test = f'[ "$(readlink {link})" = {place} ] && [ -x {place} ] && {program.whole}'
        lines.append(f"{{ {test}; }} || echo {number}\n")
    return tuple(programs[int(line)] for line in host.run("".join(lines)).stdout.split())


def send_program(host: Host, program: Program, timeout: float) -> None:
    """Copy, verify and activate a program. Idempotent and safe to interrupt."""
    script = f"{program.keep}; {program.link}"
    host.feed(f"sh -c {quote(script)}", _read(program.packed), timeout=timeout)


def absent_programs(host: Host, programs: Iterable[Program]) -> tuple[Program, ...]:
    """Return the programs that are missing from `STORE`, ignoring the symlinks in `BIN`."""
    programs = tuple(programs)
    tests = [f"{{ [ -x {quote(p.place)} ] && {p.whole}; }}" for p in programs]
    script = "".join(f"{test} || echo {number}\n" for number, test in enumerate(tests))
    return tuple(programs[int(line)] for line in host.run(script).stdout.split())


def keep_program(host: Host, program: Program, timeout: float) -> None:
    """Copy a program into `STORE` and verify it, without activating it."""
    host.feed(f"sh -c {quote(program.keep)}", _read(program.packed), timeout=timeout)


def _read(path: Path) -> Iterator[bytes]:
    with path.open("rb") as source:
        while chunk := source.read(CHUNK):
            yield chunk


def differing(host: Host, files: Iterable[NodeFile]) -> tuple[str, ...]:
    """Return the paths whose content, mode or owner on the host differs from `files`."""
    files = tuple(files)
    paths = " ".join(quote(file.path) for file in files)
    script = (
        "LC_ALL=C; export LC_ALL\n"
        f"stat -c '%a %U %G  %n' {paths} 2>/dev/null; sha256sum {paths} 2>/dev/null; :\n"
    )
    found: dict[str, list[str]] = {file.path: [] for file in files}
    for line in host.run(script).stdout.splitlines():
        fact, _, path = line.partition("  ")
        found[path].append(fact)
    return tuple(file.path for file in files if found[file.path] != _looks(file))


def _looks(file: NodeFile) -> list[str]:
    digest = hashlib.sha256(file.content).hexdigest()
    return [f"{file.mode:o} {file.owner} {file.group}", digest]


def send_files(host: Host, files: Iterable[NodeFile], units: Iterable[str] = ()) -> None:
    """Upload files in one archive over stdin, and replace each one atomically.

    `units` are the units that read these files. They are marked stale before any file is replaced.
    """
    files = tuple(files)
    mark = "".join(f"&& : >{STALE}/{unit} " for unit in units)
    places = " ".join(quote(file.path) for file in files)
    script = (
        f"umask 022; mkdir -p {STALE} {mark}&& tar -xzpf - -C / && "
        f'for f in {places}; do mv -f "$f{NEW}" "$f" || exit 1; done'
    )
    host.feed(f"sh -c {quote(script)}", [_archive(files)])


def _archive(files: Iterable[NodeFile]) -> bytes:
    buffer, now = io.BytesIO(), int(time.time())
    with (
        gzip.GzipFile(fileobj=buffer, mode="wb", compresslevel=1, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w") as archive,
    ):
        for file in files:
            entry = tarfile.TarInfo(file.path.lstrip("/") + NEW)
            entry.size = len(file.content)
            entry.mode, entry.mtime = file.mode, now
            entry.uname, entry.gname = file.owner, file.group
            archive.addfile(entry, io.BytesIO(file.content))
    return buffer.getvalue()


def stale_units(host: Host) -> tuple[str, ...]:
    """List the units that may be running with an outdated configuration."""
    return tuple(host.run(f"ls {STALE} 2>/dev/null || :").stdout.split())


def reload_units(host: Host) -> tuple[str, ...]:
    """Run `systemctl daemon-reload` and return the stale units that are running.

    A stopped unit loses its marker, since it will start with the current files.
    """
    script = (
        f"systemctl daemon-reload && cd {STALE} && for u in *; do "
        '[ ! -e "$u" ] || systemctl is-active --quiet "$u" || rm -f "$u"; done; ls'
    )
    return tuple(host.run(script).stdout.split())


def restart_script(names: Iterable[str]) -> str:
    """Return a script that restarts the stale, running units one at a time."""
    return "".join(
        f"! [ -e {STALE}/{name} ] || {{ systemctl try-restart {name} && rm {STALE}/{name}; }}"
        " || exit 1\n"
        for name in names
    )


def running_script(names: Iterable[str]) -> str:
    """Return a script that fails unless every unit is active and not stale."""
    return "".join(
        f"! [ -e {STALE}/{name} ] && systemctl is-active --quiet {name} || exit 1\n"
        for name in names
    )


def start_script(names: Iterable[str]) -> str:
    """Return a script that enables and starts units without waiting for them.

    Failed units are reset first, since they have a new configuration. Stopped units lose their
    stale marker, or the next `restart_script` would restart them needlessly. `daemon-reload` costs
    0.4 s of CPU, so it only runs if a unit file has changed.
    """
    units = " ".join(names)
    return (
        f"for u in {units}; do [ ! -e {STALE}/$u ] || case $(systemctl is-active $u) in\n"
        f"  active|activating|reloading|deactivating) ;; *) rm -f {STALE}/$u ;; esac; done\n"
        f"systemctl reset-failed {units} 2>/dev/null\n"
        f"! systemctl show -P NeedDaemonReload {units} | grep -q yes || systemctl daemon-reload\n"
        f"systemctl enable --no-reload --now --no-block {units}\n"
    )


@dataclass(frozen=True)
class Tree:
    """A program that is a directory, with the executable `name` at the top and no empty files.

    `digest` identifies its content; `sha256` is the hash of the tar file inside the Debian archive
    `packed`. Activation marks as stale the unit `name` and the `others` that run from the same
    directory. The shell command `prepare` runs in the unpacked directory before it is put in place.
    """

    name: str
    digest: str
    sha256: str
    packed: Path
    others: tuple[str, ...] = ()
    prepare: str = ":"

    @property
    def folder(self) -> str:
        """The installation directory on a host."""
        return f"{STORE}/bob-{self.digest[:16]}"

    @property
    def place(self) -> str:
        return f"{self.folder}/{self.name}"

    @property
    def whole(self) -> str:
        """A test that no file is empty, as files can be after a power loss."""
        return f'[ -z "$(find {self.folder} -type f -empty -print -quit)" ]'

    @property
    def keep(self) -> str:
        """A script that verifies and unpacks the tree, replacing any damaged copy."""
        return (
            f"set -e; umask 022; mkdir -p {STORE}; cd {STORE}; rm -rf .tree.*; "
            "t=.tree.$$; mkdir $t; dpkg-deb --fsys-tarfile - >$t/tar; "
            + verify("$t/tar", self.sha256, self.name)
            + "mkdir $t/new; tar -xf $t/tar -C $t/new --no-same-owner; "
            f"(cd $t/new; {self.prepare}); "
            f"[ ! -e {self.folder} ] || mv {self.folder} $t/old; mv $t/new {self.folder}; rm -rf $t"
        )

    @property
    def link(self) -> str:
        """A script that marks the units stale, then updates the symlink."""
        marks = "".join(f"; : >{STALE}/{unit}" for unit in (self.name, *self.others))
        mark = f"mkdir -p {BIN} {STALE}{marks}"
        return f"{mark}; ln -sfn {self.place} {BIN}/{self.name}"
