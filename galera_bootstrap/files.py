"""This node's data directory: recovering its position, and creating or setting aside its data."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from dataclasses import replace
from pathlib import Path

from galera_bootstrap import facts
from galera_bootstrap.facts import Data, NodeFacts, Position, SavedState, Server, View
from sidecars.runtime.files import write_durably

GRASTATE, GVWSTATE, GCACHE = "grastate.dat", "gvwstate.dat", "galera.cache"
# gvwstate.dat is renamed to this. Otherwise Galera would use it to restore the primary component by
# itself, regardless of our decision.
VIEW_KEPT = "bob-view.dat"
EPOCH_KEPT = "bob-epoch"
JOINED_KEPT = "bob-joined"
# MariaDB's record of its system tables' version; the first name is used from version 11 on.
MADE_FOR = ("mariadb_upgrade_info", "mysql_upgrade_info")
UNFINISHED = "unfinished"  # marks a database that is still being created

PROGRAM = (
    "mariadbd",
    "--user=mysql",
    "--wsrep-on=ON",
    "--binlog-format=ROW",
    "--innodb-autoinc-lock-mode=2",
    "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
)
RECOVER_TRIES = 4
RECOVER_SECONDS = 3600  # a large database needs time to replay its log
INSTALL_SECONDS = 300
VERSION_SECONDS = 60
FREE_STEP = 16 << 20  # bytes; unrounded, free space would change the record every second


class Failed(Exception):
    """A MariaDB program failed."""


class Files:
    """The data directory `folder`. Data that is preserved but no longer used goes to `aside`.

    `position` is the last transaction on disk, or None while that is unknown.
    """

    def __init__(self, folder: Path, aside: Path) -> None:
        self._folder = folder
        self._aside = aside
        self._asked = False
        self._silent = ""  # why recovering the position failed
        self._size = (0.0, 0)
        self._allowed = False  # we set safe_to_bootstrap for a start that has not succeeded yet
        self.failed_starts = 0
        self.position: Position | None = None

    def observe(self, note: str) -> NodeFacts:
        """Return this node's facts while its server is down. `note` is for operators."""
        folder = self._folder
        if not (folder / "mysql").is_dir() or (folder / UNFINISHED).exists():
            torn = (folder / "sst_in_progress").exists()
            kind = Data.TORN if torn else Data.EMPTY
            return NodeFacts(Server.DOWN, kind, note=note)
        state = _read(folder / GRASTATE)
        epoch = self.epoch()
        if state is None and not epoch:
            return NodeFacts(Server.DOWN, Data.SINGLE, note=note)
        saved = facts.saved_state(state or "")
        if not self._asked:
            self.position = self._recover(saved)
            self._asked = True
        why = self._torn(saved)
        return NodeFacts(
            server=Server.DOWN,
            data=Data.TORN if why else Data.WHOLE,
            position=self.position,
            epoch=epoch,
            joins=self._kept(JOINED_KEPT),
            alone=bool(saved and saved.alone and not why),
            view=self._last_view(),
            note=why or note,
        )

    def _torn(self, saved: SavedState | None) -> str:
        """Return why the data cannot serve as a source for other nodes, or ""."""
        if (self._folder / "sst_in_progress").exists():
            return "a state transfer was interrupted"
        if saved is None:
            return f"{GRASTATE} is missing or truncated"
        if saved.cluster == facts.NOBODY:
            return "the others voted this node out, or its state transfer was interrupted"
        if self.position is None:
            return f"the server cannot recover its last transaction number{self._silent}"
        if self.position.cluster != saved.cluster:
            return f"{GRASTATE} belongs to another cluster than the data"
        return ""

    def _recover(self, saved: SavedState | None) -> Position | None:
        """Find the position: from grastate.dat after a clean stop, else by `--wsrep-recover`."""
        if saved and saved.cluster != facts.NOBODY and saved.number >= 0:
            return Position(saved.cluster, saved.number)
        command = [*PROGRAM, "--wsrep-cluster-address=gcomm://", "--wsrep-recover"]
        for _ in range(RECOVER_TRIES):
            try:
                said = subprocess.run(
                    [*command, "--disable-log-error"],
                    capture_output=True,
                    timeout=RECOVER_SECONDS,
                    check=False,
                )
            except (OSError, subprocess.TimeoutExpired) as error:
                self._silent = f": {error}"
                return None
            if found := facts.recovered(said.stderr + said.stdout):
                return found
            time.sleep(1)  # a server that was killed holds its locks for a moment
        return None

    def _last_view(self) -> View | None:
        """Read the last primary view, renaming its file so that Galera cannot act on it."""
        found = self._folder / GVWSTATE
        kept = self._folder / VIEW_KEPT
        if found.exists():
            found.replace(kept)
        return facts.saved_view(_read(kept) or "")

    def view(self) -> View | None:
        """Read the running server's primary view, and delete the saved one that it replaces."""
        text = _read(self._folder / GVWSTATE)
        if text:
            (self._folder / VIEW_KEPT).unlink(missing_ok=True)
        return facts.saved_view(text or "")

    def view_changed(self) -> int:
        """Return the mtime of gvwstate.dat in ns; the server rewrites it on each view change."""
        try:
            return (self._folder / GVWSTATE).stat().st_mtime_ns
        except OSError:
            return 0

    def with_sizes(self, found: NodeFacts) -> NodeFacts:
        """Add the data size and the free disk space to the facts."""
        at, size = self._size
        if not at or time.monotonic() - at > 60:
            size = sum(_size(path) for path in self._folder.rglob("*"))
            self._size = (time.monotonic(), size)
        free = shutil.disk_usage(self._folder).free
        return replace(found, free=free - free % FREE_STEP, size=size)

    def epoch(self) -> int:
        """Return the epoch in which this data was last in sync."""
        return self._kept(EPOCH_KEPT)

    def _kept(self, name: str) -> int:
        text = _read(self._folder / name) or ""
        return int(text) if text.strip().isdigit() else 0

    def keep_epoch(self, epoch: int) -> None:
        """Store the epoch durably in the data directory."""
        if epoch != self.epoch():
            write_durably(self._folder / EPOCH_KEPT, f"{epoch}\n")

    def keep_joined(self, epoch: int) -> None:
        """Record that this data may now receive transactions from `epoch`."""
        write_durably(self._folder / JOINED_KEPT, f"{epoch}\n")

    def found(self) -> None:
        """Create an empty database. Raises `Failed`."""
        folder = self._folder
        _empty(folder)
        (folder / UNFINISHED).touch()
        command = [
            "mariadb-install-db", "--user=mysql", f"--datadir={folder}", "--skip-test-db",
            "--skip-name-resolve", "--force",
            "--auth-root-authentication-method=socket", "--auth-root-socket-user=mysql",
        ]  # fmt: skip
        done = subprocess.run(command, capture_output=True, timeout=INSTALL_SECONDS, check=False)
        if done.returncode:
            said = (done.stderr or done.stdout).decode(errors="replace")[-500:]
            raise Failed(f"mariadb-install-db exited with status {done.returncode}: {said}")
        os.sync()
        (folder / UNFINISHED).unlink()
        self.forget()

    def set_aside(self) -> Path:
        """Copy the data aside for an operator, empty the directory, and return the copy."""
        kept = self._aside / time.strftime("%Y%m%d-%H%M%S", time.gmtime())
        part = kept.with_suffix(".part")
        shutil.rmtree(part, ignore_errors=True)
        shutil.copytree(self._folder, part, symlinks=True)
        os.sync()
        part.rename(kept)
        _empty(self._folder)
        self.forget()
        self.failed_starts = 0
        return kept

    def allow_beginning(self) -> None:
        """Set `safe_to_bootstrap`, so that Galera can bootstrap from this data."""
        self._allowed = self._set_bootstrap_flag(1)

    def start_succeeded(self) -> None:
        """Reset the failure count now that the server is synced."""
        self._allowed, self.failed_starts = False, 0

    def start_failed(self) -> None:
        """Prepare the next start.

        Galera syncs its write-set cache only at shutdown, and crashes on one that a power cut has
        torn. Without the cache, joiners get a full state transfer instead of an incremental one.
        """
        self.failed_starts += 1
        (self._folder / GCACHE).unlink(missing_ok=True)
        if self._allowed:  # or this node would claim to have been the last one running
            self._set_bootstrap_flag(0)
        self._allowed = False

    def _set_bootstrap_flag(self, value: int) -> bool:
        """Set `safe_to_bootstrap` in grastate.dat, and return whether it changed."""
        state = self._folder / GRASTATE
        text = _read(state) or ""
        wanted = re.sub(r"(?m)^safe_to_bootstrap:.*$", f"safe_to_bootstrap: {value}", text)
        if wanted != text:
            write_durably(state, wanted)
        return wanted != text

    def made_for(self, copied_from: str) -> str:
        """Return the MariaDB version of the system tables.

        A state transfer copies the donor's tables but not the file that records their version, so a
        missing file is recreated from `copied_from`.
        """
        new, old = (self._folder / name for name in MADE_FOR)
        if copied_from and not (new.exists() or old.exists()):
            write_durably(old if copied_from.startswith("10.") else new, copied_from)
        return _read(new) or _read(old) or ""

    def refuse_downgrade(self) -> None:
        """Raise `Failed` if the data is of a later release than the server.

        MariaDB does not support downgrades, but an older server starts and rewrites such data.
        """
        data = self.made_for("")
        if data and facts.release(server := _server_version()) < facts.release(data):
            wanted = ".".join(map(str, facts.release(data)))
            raise Failed(
                f"the data is of MariaDB {wanted}, and this image has {server}, which could "
                f"corrupt it: deploy an image with {wanted} or later"
            )

    def forget(self) -> None:
        """Invalidate the cached position and size, because the data is changing."""
        self.position, self._asked, self._size = None, False, (0.0, 0)


def _server_version() -> str:
    """Return the installed server's version, like "11.8.9". Raises `Failed`."""
    try:
        done = subprocess.run(
            [PROGRAM[0], "--version"],
            capture_output=True,
            text=True,
            timeout=VERSION_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failed(f"cannot read the server's version: {error}") from error
    if found := re.search(r"\bVer ([\d.]+)", done.stdout):
        return found[1]
    raise Failed(f"cannot read the server's version: {(done.stderr or done.stdout)[-300:]}")


def _read(path: Path) -> str | None:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None


def _size(path: Path) -> int:
    try:
        return path.lstat().st_size
    except OSError:  # removed meanwhile
        return 0


def _empty(folder: Path) -> None:
    """Delete everything except the `UNFINISHED` marker, which must be removed last."""
    for path in folder.iterdir():
        if path.name == UNFINISHED:
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
