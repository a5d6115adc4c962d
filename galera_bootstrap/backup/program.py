"""The program that creates, verifies and restores backups, one command per run.

Usage:
    program.py send {"to": "ADDRESS:PORT", "label": {...}}     back up the local server
    program.py send {"to": "ADDRESS:PORT", "backup": "ID"}     send a stored backup
    program.py hand {"at": "ADDRESS:PORT", "backup": "ID"}     serve one for download
    program.py keep {"at": "ADDRESS:PORT", "backup": "ID", "others": ["ID", …]}
    program.py unfold {"backup": "ID"}                         restore one into RESTORED
    program.py clear {}                                        empty RESTORED
    program.py swap {"name": "WORD", "epoch": 7}               replace the data with RESTORED
    program.py back {"name": "WORD"}                           roll back a swap

Connections use mutual TLS with a certificate issued for this one transfer. The result goes to
stdout as JSON, and progress to stderr.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

from galera_bootstrap import facts
from galera_bootstrap.backup import archive
from sidecars.runtime import log
from sidecars.runtime.files import PART, sync_directory
from sidecars.runtime.log import LOG
from sidecars.runtime.settings import secrets_directory

DATA, SOCKET = Path("/var/lib/mysql"), Path("/run/mysqld/mysqld.sock")
BACKUPS, RESTORED = Path("/backups"), Path("/restored")
HOST = Path("/host")  # the mount where `swap` finds the host's directories
UNTRIED = ".untried"
OWNER = "mysql"
RESERVE = 512 << 20  # bytes kept free, so that a server on this disk can still write
MEET_SECONDS = 900.0  # the other node may have to fetch the image first
SILENT_SECONDS = 900.0  # a server may wait a long time for its table locks
START_SECONDS = 1800.0
STOP_SECONDS = 300.0
PROGRESS_SECONDS = 5.0


class Failed(Exception):
    """A command failed; the message says why."""


# Connections


def trust(folder: Path, *, server: bool) -> ssl.SSLContext:
    """Create a mutual TLS context from this transfer's certificate."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname = False  # the certificate identifies the transfer, not a host
    made.verify_mode = ssl.CERT_REQUIRED
    made.load_verify_locations(folder / "ca.pem")
    made.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    return made


def _direct(host: str, port: int, seconds: float) -> socket.socket:
    return socket.create_connection((host, port), seconds)


def connect(
    to: str,
    tls: ssl.SSLContext,
    seconds: float = MEET_SECONDS,
    dial: Callable[[str, int, float], socket.socket] = _direct,
) -> ssl.SSLSocket:
    """Connect to the peer, retrying until it listens. Raises `Failed` on timeout."""
    host, _, port = to.rpartition(":")
    deadline = time.monotonic() + seconds
    while True:
        try:
            plain = dial(host, int(port), 10.0)
            plain.settimeout(SILENT_SECONDS)
            return tls.wrap_socket(plain)
        except OSError as error:
            if time.monotonic() > deadline:
                raise Failed(f"{to} is not responding: {error}") from error
            time.sleep(0.5)


@contextlib.contextmanager
def accept(at: str, tls: ssl.SSLContext) -> Iterator[ssl.SSLSocket]:
    """Accept the first client that presents this transfer's certificate. Raises `Failed`."""
    host, _, port = at.rpartition(":")
    deadline = time.monotonic() + MEET_SECONDS
    try:
        listener = socket.create_server((host, int(port)))
    except OSError as error:
        raise Failed(f"cannot listen on {at}: {error}") from error
    with listener:
        while True:
            listener.settimeout(max(deadline - time.monotonic(), 0.1))
            try:
                plain, _ = listener.accept()
            except TimeoutError:
                raise Failed("the peer did not connect") from None
            plain.settimeout(10.0)  # an unauthenticated client must not block the listener
            try:
                connection = tls.wrap_socket(plain, server_side=True)
            except OSError:
                plain.close()
                continue
            connection.settimeout(SILENT_SECONDS)
            with connection:
                yield connection
            return


class Progress:
    """A sink wrapper that periodically logs how much has been sent."""

    def __init__(self, sink: IO[bytes]) -> None:
        self._sink = sink
        self._size, self._told = 0, time.monotonic()

    def write(self, data: bytes) -> None:
        self._sink.write(data)
        self._size += len(data)
        if time.monotonic() - self._told > PROGRESS_SECONDS:
            self._told = time.monotonic()
            LOG.info(f"{self._size / 1000000.0:.0f} MB sent")


# Commands


def send(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Send another node a stored backup, or a new backup of the local server."""
    with connect(work["to"], trust(tls, server=False)) as connection:
        with connection.makefile("wb") as sink:
            if "backup" in work:
                _pass_on(_kept(work["backup"]), sink)
            else:
                _back_up(work["label"], sink)
        _end(connection)
    return {}


def hand(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Serve a stored backup to one client for download."""
    file = _kept(work["backup"])
    with accept(work["at"], trust(tls, server=True)) as connection:
        with connection.makefile("wb") as sink:
            _pass_on(file, sink)
        _end(connection)
    return {}


def keep(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Receive a backup, and store it only after verifying that a server starts on it."""
    BACKUPS.mkdir(parents=True, exist_ok=True)
    BACKUPS.chmod(0o700)
    for left in (*BACKUPS.glob(f"*{PART}"), *BACKUPS.glob(f"*{UNTRIED}")):
        left.unlink()
    file = BACKUPS / f"{work['backup']}{archive.ENDING}"
    untried = file.with_suffix(UNTRIED)
    LOG.info("waiting for the other node")
    with accept(work["at"], trust(tls, server=True)) as connection:
        LOG.info("receiving the backup")
        with connection.makefile("rb") as source:
            label = archive.receive(source, untried, lambda: _room(BACKUPS))
        connection.sendall(b"\n")  # acknowledge, so that the sender can exit
    try:
        found = _unfold(untried)
    finally:
        _clear(RESTORED)
    untried.replace(file)
    sync_directory(BACKUPS)
    prune(BACKUPS, work["backup"], work["others"])
    return {**found, "label": label, "bytes": file.stat().st_size}


def prune(directory: Path, new: str, others: list[str]) -> None:
    """Delete the backups that are older than all that are kept. Their names sort by time.

    A file that the record does not list may be newer than the record, after `bob restore`.
    """
    if not others:
        return
    oldest = min(new, *others)
    for file in directory.glob(f"*{archive.ENDING}"):
        if file.name.removesuffix(archive.ENDING) < oldest:
            file.unlink()


def unfold(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Restore a stored backup into `RESTORED`, as the start of a new Galera cluster."""
    return _unfold(_kept(work["backup"]))


def clear(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Empty `RESTORED` to free disk space."""
    _clear(RESTORED)
    return {}


def swap(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Set the current data aside under a name and, given an epoch, swap in the restored data.

    Idempotent: each half is a single rename.
    """
    data, restored = HOST / "mariadb", HOST / "mariadb-restored"
    aside = HOST / "mariadb-aside" / work["name"]
    if data.exists() and not aside.exists():
        aside.parent.mkdir(mode=0o700, exist_ok=True)
        data.rename(aside)
        sync_directory(aside.parent)
    if "epoch" in work and (restored / "mysql").is_dir():
        (restored / "bob-epoch").write_text(f"{work['epoch']}\n")
        shutil.chown(restored / "bob-epoch", OWNER, OWNER)
        os.sync()
        if data.exists():  # empty: mounting a missing directory creates it
            data.rmdir()
        restored.rename(data)
    sync_directory(HOST)
    return {}


def back(work: dict[str, Any], tls: Path) -> dict[str, Any]:
    """Roll back a complete or partial `swap`. Idempotent."""
    data, restored = HOST / "mariadb", HOST / "mariadb-restored"
    aside = HOST / "mariadb-aside" / work["name"]
    if aside.exists():
        if data.exists():
            shutil.rmtree(restored, ignore_errors=True)  # empty: its content was swapped in
            data.rename(restored)
        aside.rename(data)
        sync_directory(HOST)
    return {}


def _kept(backup: str) -> Path:
    """Return a stored backup's path. Raises `Failed` if this node does not have it."""
    file = BACKUPS / f"{backup}{archive.ENDING}"
    if not file.exists():
        raise Failed(f"the backup {backup} is no longer on this node")
    return file


def _end(connection: ssl.SSLSocket) -> None:
    """Wait for the peer to acknowledge the whole transfer."""
    try:
        taken = connection.recv(1)
    except OSError as error:
        raise Failed(f"the peer disconnected: {error}") from error
    if not taken:
        raise Failed("the peer rejected it; see its error")


def _pass_on(file: Path, sink: IO[bytes]) -> None:
    with file.open("rb") as source:
        archive.send(archive.pieces(source, lambda _: None), Progress(sink))


def _back_up(label: dict[str, Any], sink: IO[bytes]) -> None:
    command = [
        "mariadb-backup", "--backup", "--stream=mbstream", f"--user={OWNER}", f"--socket={SOCKET}",
        f"--datadir={DATA}", "--target-dir=/tmp", "--skip-ssl",
    ]  # fmt: skip
    LOG.info("copying the database")
    with _log() as log, _child(command, stdout=subprocess.PIPE, stderr=log) as process:

        def whole() -> None:
            if process.wait(STOP_SECONDS):
                raise Failed(f"mariadb-backup failed: {_last(log)}")

        if process.stdout is not None:
            archive.write(label, process.stdout, Progress(sink), whole)


def _unfold(file: Path) -> dict[str, Any]:
    """Unpack, prepare and test a backup in `RESTORED`. Return the result of `_try`."""
    _clear(RESTORED)
    RESTORED.mkdir(parents=True, exist_ok=True)
    shutil.chown(RESTORED, OWNER, OWNER)
    RESTORED.chmod(0o700)
    LOG.info("unpacking the backup")
    with _log() as log, file.open("rb") as source:
        command = ["mbstream", "--extract", f"--directory={RESTORED}"]
        parts = archive.content(source)
        with _child(command, stdin=subprocess.PIPE, stderr=log) as process:
            with contextlib.suppress(BrokenPipeError), process.stdin or contextlib.nullcontext():
                for part in parts:
                    _room(RESTORED)
                    if process.stdin is not None:
                        process.stdin.write(part)
            if process.wait(STOP_SECONDS):
                for _ in parts:  # a wrong checksum at the end is the better explanation
                    pass
                raise Failed(f"cannot unpack the backup: {_last(log)}")
    LOG.info("preparing the backup")
    command = ["mariadb-backup", "--prepare", f"--target-dir={RESTORED}", "--use-memory=64M"]
    with _log() as log, _child(command, stdout=subprocess.DEVNULL, stderr=log) as process:
        if process.wait():
            raise Failed(f"cannot prepare the backup: {_last(log)}")
    LOG.info("starting a test server on it")
    return _try()


def _try() -> dict[str, Any]:
    """Run a test server on `RESTORED`. Return its new cluster id, seqno and table count."""
    where = RESTORED / "try.sock"
    provider = (
        "gcache.size=1M",
        "pc.recovery=false",
        f"gmcast.listen_addr=tcp://127.0.0.1:{_free_port()}",
    )
    command = [
        "mariadbd", f"--defaults-file={RESTORED}/backup-my.cnf", f"--datadir={RESTORED}",
        f"--socket={where}", "--skip-networking", "--skip-ssl", "--innodb-buffer-pool-size=32M",
        "--performance-schema=OFF", "--wsrep-on=ON", "--binlog-format=ROW",
        "--innodb-autoinc-lock-mode=2", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
        "--wsrep-new-cluster", "--wsrep-cluster-address=gcomm://",
        "--wsrep-node-address=127.0.0.1", f"--wsrep-start-position={facts.NOBODY}:-1",
        f"--wsrep-provider-options={';'.join(provider)}",
    ]  # fmt: skip
    with _log() as log, _child(command, stdout=log, stderr=log) as process:
        deadline = time.monotonic() + START_SECONDS
        while not (tables := _ask(where)):
            if process.poll() is not None or time.monotonic() > deadline:
                raise Failed(f"the test server did not start with the backup: {_last(log)}")
            time.sleep(0.2)
        process.terminate()
        if process.wait(STOP_SECONDS):
            raise Failed(f"the test server failed with the backup: {_last(log)}")
    state = facts.saved_state((RESTORED / "grastate.dat").read_text())
    if state is None or state.number < 0 or state.cluster == facts.NOBODY:
        raise Failed("the test server did not shut down cleanly")
    for name in ("galera.cache", "gvwstate.dat"):
        (RESTORED / name).unlink(missing_ok=True)
    os.sync()
    return {"cluster": state.cluster, "number": state.number, "tables": tables}


def _ask(where: Path) -> int:
    """Return the server's table count, or 0 while it is not ready."""
    sql = (
        "SELECT COUNT(*) FROM information_schema.tables WHERE table_type = 'BASE TABLE'"
        " AND (SELECT variable_value FROM information_schema.global_status"
        " WHERE variable_name = 'wsrep_ready') = 'ON'"
    )
    command = ["mariadb", f"--socket={where}", f"--user={OWNER}", "--batch", "--skip-column-names"]
    done = subprocess.run(
        [*command, "--skip-ssl", "-e", sql], user=OWNER, capture_output=True, check=False
    )
    return int(done.stdout) if done.returncode == 0 else 0


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as found:
        port: int = found.getsockname()[1]
        return port


def _room(folder: Path) -> None:
    """Raise `Failed` before a disk is full."""
    if shutil.disk_usage(folder).free < RESERVE:
        raise Failed(f"the disk is too full: less than {RESERVE >> 20} MB would be left")


def _clear(folder: Path) -> None:
    """Empty a directory without removing it, since it is a mount point."""
    if folder.exists():
        for path in folder.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()


@contextlib.contextmanager
def _child(command: list[str], **how: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run a process as the database user, and kill it when the context exits."""
    process = subprocess.Popen(command, user=OWNER, group=OWNER, extra_groups=[], **how)
    try:
        yield process
    finally:
        if process.poll() is None:
            process.kill()
        process.wait()


@contextlib.contextmanager
def _log() -> Iterator[IO[bytes]]:
    with Path(os.environ.get("NOMAD_ALLOC_DIR", "/tmp"), "program.log").open("w+b") as file:  # noqa: S108
        yield file


def _last(log: IO[bytes]) -> str:
    """Return the last error line of a log, or else its last line."""
    log.seek(0)
    lines = [line for line in log.read().decode(errors="replace").splitlines() if line.strip()]
    telling = [line for line in lines if "ERROR" in line.upper()] or lines
    return telling[-1][-300:] if telling else "no output"


WORK: dict[str, Callable[[dict[str, Any], Path], dict[str, Any]]] = {
    "send": send,
    "hand": hand,
    "keep": keep,
    "unfold": unfold,
    "clear": clear,
    "swap": swap,
    "back": back,
}


def main() -> None:
    """Run the command given on the command line."""
    log.start()
    try:
        done = WORK[sys.argv[1]](json.loads(sys.argv[2]), secrets_directory())
    except (Failed, archive.Broken, OSError, subprocess.SubprocessError) as error:
        sys.exit(str(error))
    sys.stdout.write(f"{json.dumps(done)}\n")


if __name__ == "__main__":
    main()
