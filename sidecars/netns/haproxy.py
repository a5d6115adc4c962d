"""Runs a project's HAProxy, reloads it without dropping requests, and reads its statistics."""

from __future__ import annotations

import csv
import json
import re
import socket
import uuid
from contextlib import suppress

from sidecars.netns import haproxy_config
from sidecars.netns.namespace import Namespace
from sidecars.netns.program import Program, Rejected
from sidecars.netns.records import Assignment, Json, digest
from sidecars.netns.units import Limits, Unit, has_stopped_parent
from sidecars.runtime.files import write_durably, write_if_changed
from sidecars.runtime.waiting import becomes_true

ANSWER_SECONDS, RELOAD_SECONDS = 2.0, 15.0
TOTALS = {
    "bytes_in": "bin", "bytes_out": "bout", "total_connections": "stot", "request_errors": "ereq",
}  # fmt: skip
CAPABILITIES = "CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_SYS_CHROOT CAP_KILL"


def accumulated(known: Json, process: str, now: dict[str, Json]) -> Json:
    """Add a reading to the totals. Each HAProxy `process` counts from zero. Pure."""
    last = known["last"] if known["process"] == process else {}
    totals = {
        name: each
        | {
            key: each[key]
            + known["totals"].get(name, {}).get(key, 0)
            - last.get(name, {}).get(key, 0)
            for key in TOTALS
        }
        for name, each in now.items()
    }
    return known | {"process": process, "last": now, "totals": totals}


class HaProxy(Program):
    """A load balancer's replica."""

    unit: Unit

    def __init__(self, namespace: Namespace, slice_: str, limits: Limits) -> None:
        super().__init__(namespace, slice_, limits)
        self.unit, self._directory = Unit(namespace, "haproxy"), namespace.directory
        self._config, self._saved = self._directory / "haproxy.cfg", self._directory / "counters"
        self._counters: Json = {"series": str(uuid.uuid4()), "process": "", "totals": {}}
        if self._saved.exists():
            self._counters = json.loads(self._saved.read_text())

    def apply(self, wanted: Assignment) -> None:
        try:
            text = self._checked(wanted)
        except Rejected:
            if self._config.exists() and not self.unit.running:
                self._start()
            raise
        if not self.unit.running:
            write_durably(self._config, text, 0o600)
            self._start()
        elif not self._runs(text):
            states = self._ask("show servers state")
            kept = haproxy_config.kept_states(states, self._config.read_text(), text)
            write_durably(self._directory / "servers", kept)
            write_durably(self._config, text, 0o600)
            self.check()
            self.unit.signal("USR2")
        if not becomes_true(lambda: self._runs(text), RELOAD_SECONDS):
            raise OSError(f"HAProxy does not reload: journalctl -u {self.unit.name}")
        for file in self._directory.glob("*.pem"):
            if file.stem not in wanted.group.config["certificates"]:
                file.unlink()

    def _checked(self, wanted: Assignment) -> str:
        """Write the certificates, and return a configuration that HAProxy accepts."""
        group, limits, trial = wanted.group, self.limits, self._directory / "trial.cfg"
        (self._directory / "empty").mkdir(exist_ok=True)
        write_if_changed(self._directory / "servers", "1\n")
        try:
            for name, pem in group.config["certificates"].items():
                write_if_changed(self._directory / f"{haproxy_config.token(name)}.pem", pem, 0o600)
            text = haproxy_config.render(
                group.config, group.vip, str(self._directory), limits.cores, limits.connections
            )
        except (KeyError, TypeError, ValueError) as error:
            raise Rejected(f"unsupported setting: {error}") from None
        trial.write_text(text := f"global\n  description {digest(text)}\n{text}")
        try:
            self.namespace.run("haproxy", "-c", "-f", str(trial))
        except OSError as error:
            if alert := re.search(
                r"\[ALERT\].*?: (?:config : )?(?:parsing \S+ : )?(.*)", str(error)
            ):
                raise Rejected(alert[1]) from None
            raise
        return text

    def _start(self) -> None:
        self.unit.start(
            ["haproxy", "-Ws", "-f", str(self._config)],
            "Type=notify",
            "KillMode=mixed",
            f"TimeoutStartSec={RELOAD_SECONDS}",
            f"CapabilityBoundingSet={CAPABILITIES}",
            f"Slice={self.slice}",
        )

    def _runs(self, text: str) -> bool:
        with suppress(OSError):
            return f"description: {text.split()[2]}" in self._ask("show info")
        return False

    def _ask(self, command: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(ANSWER_SECONDS)
            connection.connect(str(self._directory / "stats.sock"))
            connection.sendall(f"{command}\n".encode())
            with connection.makefile(errors="replace") as answer:
                return answer.read()

    def check(self) -> dict[str, bool]:
        info, _, table = self._ask("show info;show stat -1 5 -1").partition("\n# ")
        if not (process := re.search(r"(?m)^Pid: (\d+)", info)) or not table.endswith("\n\n"):
            raise OSError("HAProxy's response is incomplete")
        if has_stopped_parent(process[1]):
            raise OSError("HAProxy's master process is stopped")
        rows = list(csv.DictReader(table.splitlines()))
        columns = TOTALS | {"active_connections": "scur"}
        frontends = {
            row["pxname"]: {name: int(row[column] or 0) for name, column in columns.items()}
            for row in rows
            if row["svname"] == "FRONTEND"
        }
        if (counters := accumulated(self._counters, process[1], frontends)) != self._counters:
            self._counters = counters
            write_durably(self._saved, json.dumps(counters))
        checked = (row for row in rows if row["check_status"].strip("* ") not in ("", "INI"))
        return {row["svname"]: not row["status"].startswith("DOWN") for row in checked}

    def counters(self) -> Json:
        return {key: self._counters[key] for key in ("series", "totals")}
