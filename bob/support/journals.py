"""Reads the journals of all hosts by SSH, so that it works while the cluster is down."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from bob.clients.ssh import Fleet, Host
from bob.durations import parse_since as parse_since  # released under this module
from bob.errors import BobError, Temporary, UsageError
from bob.waiting import Deadline

MICROSECONDS = 10**6
LINES = 100_000
LATE = 5 * MICROSECONDS  # how long a new entry may take to become readable
RETRY_SECONDS = 30.0
ALIASES = {"monitoring": "monitoring|bob-influxdb", "compute": "compute|nova-compute|neutron"}
SCRIPT = """\
date +%s%6N
set -f --
if [ -n {pattern} ]; then
  for field in SYSLOG_IDENTIFIER _SYSTEMD_UNIT UNIT; do
    for name in $(journalctl -q -F $field | grep -E {pattern} | grep -v ' '); do
      set -- "$@" + "$field=$name"
    done
  done
  [ $# -gt 0 ] || exit 3
  shift
fi
journalctl -q --all -o json --output-fields=MESSAGE,SYSLOG_IDENTIFIER,_SYSTEMD_UNIT {options} "$@" |
  head -n {lines}
"""
UNKNOWN = 3


@dataclass(frozen=True)
class Entry:
    """A log line. `time` is in microseconds of Unix time."""

    time: int
    node: str
    source: str
    message: str

    @property
    def timestamp(self) -> str:
        """The time in ISO 8601 format."""
        return f"{datetime.fromtimestamp(self.time / MICROSECONDS, UTC):%Y-%m-%dT%H:%M:%S.%f}Z"

    def __str__(self) -> str:
        text = f"{self.timestamp} {self.node} {self.source}: {self.message.rstrip()}"
        return re.sub(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]", "?", text).replace("\n", "\n  ")


def parse(node: str, lines: Sequence[str]) -> Iterator[Entry]:
    """Parse journalctl's JSON output, which encodes binary messages as lists of bytes."""
    for line in filter(None, lines):
        fields = json.loads(line)
        message = fields.get("MESSAGE") or ""
        if isinstance(message, list) and all(isinstance(each, int) for each in message):
            message = bytes(message).decode(errors="replace")
        unit = str(fields.get("_SYSTEMD_UNIT", "")).removesuffix(".service")
        source = str(fields.get("SYSLOG_IDENTIFIER") or unit)
        if unit and source in ("bob-agent", "consul", "sh"):  # several units run these programs
            source = unit
        yield Entry(int(fields["__REALTIME_TIMESTAMP"]), node, source, str(message))


class Journals:
    """An incremental reader of the hosts' journals: each `read` resumes after the last.

    `matched` becomes true once any host has logs of the service.
    """

    def __init__(
        self,
        fleet: Fleet,
        nodes: Sequence[str],
        service: str = "",
        grep: str = "",
        since: float = 0,
    ) -> None:
        known = [host.name for host in fleet]
        if unknown := sorted(set(nodes) - set(known)):
            raise UsageError(f"there is no node {unknown[0]!r}", cure="List them: bob status")
        if not re.fullmatch(r"[A-Za-z0-9@._-]{0,128}", service):
            raise UsageError(f"{service!r} is not a service or unit", cure="Use a name like nova.")
        names = ALIASES.get(service, service.replace(".", r"\."))
        self.matched = False
        self._fleet = fleet
        self._pattern = f"^({names})($|[-.@])" if service else ""
        self._grep = grep
        self._after = dict.fromkeys(nodes or known, int(since * MICROSECONDS))
        self._retries = dict.fromkeys(self._after, Deadline(0))

    def read(self, lines: int = LINES) -> tuple[list[Entry], dict[str, BobError]]:
        """Return each host's newest `lines` entries, merged by time, and the errors by host."""
        due = [node for node, retry in self._retries.items() if retry.passed()]
        found, errors = self._fleet.attempt(lambda host: self._read(host, lines), due)
        for node, error in errors.items():
            if isinstance(error, UsageError):
                raise error
            self._retries[node] = Deadline(RETRY_SECONDS)
        return sorted((e for each in found.values() for e in each), key=lambda e: e.time), errors

    def _read(self, host: Host, lines: int) -> list[Entry]:
        after = self._after[host.name]
        options = ["--reverse", f"--since=@{after // MICROSECONDS}"]
        options += [f"--grep={self._grep}"] if self._grep else []
        script = SCRIPT.format(
            pattern=shlex.quote(self._pattern), options=shlex.join(options), lines=lines
        )
        result = host.run(script, check=False)
        if "Bad pattern" in result.stderr:
            raise UsageError(f"--grep: {result.stderr.strip()}", cure="Use a regular expression.")
        if result.code not in (0, UNKNOWN):
            raise Temporary(f"{host.name}: {result.stderr.strip()}")
        self.matched |= result.code != UNKNOWN
        now, *newest_first = result.stdout.split("\n")
        entries = [each for each in parse(host.name, newest_first[::-1]) if each.time > after]
        self._after[host.name] = max(after, int(now) - LATE, *(each.time for each in entries))
        return entries
