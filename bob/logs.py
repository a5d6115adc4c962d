"""The debug log: one JSON-lines file per command run. Every error message gives its path.

Nothing is logged to the terminal; daemons write the same format to the journal. Fields whose names
match `SECRET_WORDS` are redacted before they are written.
"""

from __future__ import annotations

import datetime
import io
import json
import os
import re
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TextIO, cast

from bob import __version__, paths
from bob.errors import BobError, UsageError

SECRET_WORDS = re.compile(r"(token|secret|password|passphrase|private|encrypt|gossip)", re.I)
# Credentials in a URL or in a `bob tunnel` invitation.
LOGIN = re.compile(r"(?<=://)[^/@\s]+(?=@)|(?<=bob-tunnel-1:)[\w-]+")
KEPT_LOGS = 50

_file: Path | None = None
_stream: TextIO | None = None  # nothing is written until `start` or `start_daemon`


class _LogFile(io.TextIOBase):
    """A log file that drops lines on write errors, so that a full disk fails no command."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o600)

    def write(self, text: str) -> int:
        with suppress(OSError):
            os.write(self._descriptor, text.encode(errors="replace"))
        return len(text)


def start(command: str, folder: Path | None = None) -> Path | None:
    """Open the log file of this run (mode 0600) and return its path.

    Return None if it cannot be created. Commands that need the directory for more than logging
    report that error themselves.
    """
    global _file, _stream
    stamp = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%S")
    try:
        folder = folder or paths.state_dir() / "logs"
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        file = folder / f"{stamp}-{command}-{os.getpid()}.log"
        _stream = cast("TextIO", _LogFile(file))
        _file = file
        for old in sorted(folder.glob("*.log"))[:-KEPT_LOGS]:
            old.unlink(missing_ok=True)
    except (OSError, UsageError):
        return None
    return _file


def start_daemon() -> None:
    """Send the log to stdout, which goes to the journal, and log the start.

    Without that line, a daemon with nothing to report would have an empty journal.
    """
    global _stream
    _stream = sys.stdout
    get().info("starting", version=__version__)


def file() -> Path | None:
    """Return the log file of this run, if one was opened."""
    return _file


class Log:
    """A structured logger that writes events, with their bound fields, as JSON lines.

    Used instead of a logging library, which takes longer to import than most commands take to run.
    """

    def __init__(self, bound: Mapping[str, Any]) -> None:
        self._bound = bound

    def bind(self, **fields: Any) -> Log:
        """Return a logger that adds these fields to each line."""
        return Log({**self._bound, **fields})

    def debug(self, event: str, **fields: Any) -> None:
        """Log a detail that is only useful for troubleshooting."""
        self._write("debug", event, fields)

    def info(self, event: str, **fields: Any) -> None:
        """Log a normal event."""
        self._write("info", event, fields)

    def warning(self, event: str, **fields: Any) -> None:
        """Log a problem that does not stop the program."""
        self._write("warning", event, fields)

    def error(self, event: str, *, exc_info: bool = False, **fields: Any) -> None:
        """Log a failure; `exc_info` adds the traceback of the exception being handled."""
        self._write("error", event, fields | (_traceback() if exc_info else {}))

    def exception(self, event: str, **fields: Any) -> None:
        """Log a failure with the traceback of the exception being handled."""
        self.error(event, exc_info=True, **fields)

    def _write(self, level: str, event: str, fields: Mapping[str, Any]) -> None:
        if _stream is None:
            return
        now = datetime.datetime.now(datetime.UTC).isoformat().replace("+00:00", "Z")
        line = {**self._bound, **fields, "event": event, "level": level, "timestamp": now}
        _stream.write(json.dumps(redact(line), default=str) + "\n")
        _stream.flush()


def get() -> Log:
    """Return a logger. Pass it an event name and fields: `get().info("step done", step=name)`."""
    return Log({})


@contextmanager
def timed(event: str, **fields: Any) -> Iterator[None]:
    """Log how long the block took, so that slowness can be diagnosed from a user's log."""
    began = time.monotonic()
    try:
        yield
    finally:
        get().info(event, **fields, seconds=round(time.monotonic() - began, 2))


def _traceback() -> dict[str, str]:
    import traceback

    return {"exception": traceback.format_exc().rstrip("\n")}


class Fault:
    """Logs a persistent failure once, and again only when it changes or clears."""

    def __init__(self, event: str) -> None:
        self._event = event
        self._error = ""

    def failed(self, error: Exception) -> None:
        """Log the error unless it is the same as the previous one."""
        if str(error) != self._error:
            self._error = str(error)
            cure = error.cure if isinstance(error, BobError) else ""
            get().warning(self._event, error=self._error, **({"cure": cure} if cure else {}))

    def passed(self) -> None:
        """Log the recovery, if the previous attempt failed."""
        if self._error:
            self._error = ""
            get().info(self._event, error="passed")


def redact(event: Mapping[str, Any]) -> dict[str, Any]:
    """Mask fields with secret-looking names, and credentials embedded in strings."""
    return {key: _redacted(key, value) for key, value in event.items()}


def _redacted(key: str, value: Any) -> Any:
    if SECRET_WORDS.search(key):
        return "[redacted]"
    if isinstance(value, str):
        return LOGIN.sub("[redacted]", value)
    if isinstance(value, list):
        return [LOGIN.sub("[redacted]", str(word)) for word in value]
    return value
