"""Runs MariaDB's tools to create a backup, and to restore and test one."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

from galera_bootstrap import facts
from galera_bootstrap.backup import archive
from galera_bootstrap.backup.errors import Failed
from sidecars.runtime.log import LOG

DATA, SOCKET = Path("/var/lib/mysql"), Path("/run/mysqld/mysqld.sock")
RESTORED = Path("/restored")
OWNER = "mysql"
RESERVE = 512 << 20  # bytes kept free, so that a server on this disk can still write
START_SECONDS = 1800.0
STOP_SECONDS = 300.0
STALL_SECONDS = 1800.0  # without output; InnoDB logs the progress of a recovery every 15 s


def back_up(label: dict[str, Any], sink: archive.Sink) -> None:
    """Write a backup of the local server to `sink`. Raises `Failed`."""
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
            archive.write(label, process.stdout, sink, whole)


def restore(file: Path) -> dict[str, Any]:
    """Unpack, prepare and test a backup in `RESTORED`. Return the result of `_try`."""
    empty(RESTORED)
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
                    require_space(RESTORED)
                    if process.stdin is not None:
                        process.stdin.write(part)
            if process.wait(STOP_SECONDS):
                for _ in parts:  # a wrong checksum at the end is the better explanation
                    pass
                raise Failed(f"cannot unpack the backup: {_last(log)}")
    LOG.info("preparing the backup")
    command = ["mariadb-backup", "--prepare", f"--target-dir={RESTORED}", "--use-memory=64M"]
    with _log() as log, _child(command, stdout=subprocess.DEVNULL, stderr=log) as process:
        if wait_unless_stalled(process, log):
            raise Failed(f"cannot prepare the backup: {_last(log)}")
    LOG.info("starting a test server on it")
    return _try()


def wait_unless_stalled(process: subprocess.Popen[bytes], log: IO[bytes]) -> int:
    """Return the exit status. Raises `Failed` if `log` does not grow for `STALL_SECONDS`."""
    while True:
        size = os.fstat(log.fileno()).st_size
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.wait(STALL_SECONDS)
        if os.fstat(log.fileno()).st_size == size:
            raise Failed(f"mariadb-backup made no progress for {STALL_SECONDS:g} s: {_last(log)}")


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
    command += ["--skip-ssl", "-e", sql]
    done = subprocess.run(
        command, user=OWNER, capture_output=True, timeout=START_SECONDS, check=False
    )
    return int(done.stdout) if done.returncode == 0 else 0


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as found:
        port: int = found.getsockname()[1]
        return port


def require_space(folder: Path) -> None:
    """Raise `Failed` before a disk is full."""
    if shutil.disk_usage(folder).free < RESERVE:
        raise Failed(f"the disk is too full: less than {RESERVE >> 20} MB would be left")


def empty(folder: Path) -> None:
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
