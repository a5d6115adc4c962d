"""The ledger has one entry for each change of a VM's allocation.

An entry is keyed by the VM and by Nova's own timestamp of the change. So a notification, its
duplicate, and the same change read from Nova's API all become the same point.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, fields, replace
from datetime import UTC, datetime
from typing import Any

from bob.monitoring.database import Database
from sidecars.runtime.influx import METERING, NANOSECONDS, line

ALLOCATED, SHELVED, DELETED = "allocated", "shelved", "deleted"
CHANGES = {
    "create": ALLOCATED,
    "finish_resize": ALLOCATED,
    "resize.revert": ALLOCATED,
    "unshelve": ALLOCATED,
    "shelve_offload": SHELVED,
    "delete": DELETED,
}
"""The state after each action, keyed by ACTION in `compute.instance.ACTION.end`."""


@dataclass(frozen=True)
class Entry:
    """A VM's allocation from `at` on. Times are Unix times, `memory` is in MiB, `disk` in GiB."""

    vm: str
    at: int
    state: str
    created: int
    name: str
    project: str
    cores: int
    memory: int
    disk: int

    def line(self) -> str:
        """Encode the entry in line protocol.

        Nova's timestamps are whole seconds, so a nanosecond offset sorts shelving and deletion
        last.
        """
        values = asdict(self)
        time = self.at * NANOSECONDS + (ALLOCATED, SHELVED, DELETED).index(self.state)
        return line("allocation", {"vm": values.pop("vm")}, values, time)


def unix(text: str) -> int:
    """Convert a Nova timestamp, which is in UTC, to Unix time."""
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp())


def of_notification(notification: Mapping[str, Any]) -> list[Entry]:
    """Return a notification's entries; none for unrelated events or a VM that never ran."""
    found = re.fullmatch(r"compute\.instance\.(.+)\.end", notification["event_type"])
    state, vm = CHANGES.get(found[1]) if found else None, notification["payload"]
    if state is None or not vm.get("launched_at"):
        return []
    has_root_disk = not (vm.get("image_ref_url") or "").endswith("/")  # else it boots from a volume
    launched = Entry(
        vm["instance_id"],
        unix(vm["launched_at"]),
        ALLOCATED,
        unix(vm["created_at"]),
        vm["display_name"] or "",
        vm["tenant_id"],
        int(vm["vcpus"]),
        int(vm["memory_mb"]),
        int(vm["ephemeral_gb"]) + int(vm["root_gb"]) * has_root_disk,
    )
    ended = vm.get("terminated_at") if state == DELETED else None
    return _with_end(launched, state, ended or notification["timestamp"])


def of_server(server: Mapping[str, Any]) -> list[Entry]:
    """Return the entries for a VM listed by Nova's API.

    A VM with a task in progress is skipped: Nova lists it again when the task has finished.
    """
    states = {"DELETED": DELETED, "SHELVED_OFFLOADED": SHELVED}
    state, since = states.get(server["status"], ALLOCATED), server.get("OS-SRV-USG:launched_at")
    if not since or (state != DELETED and server.get("OS-EXT-STS:task_state")):
        return []
    flavor = server["flavor"]
    launched = Entry(
        server["id"],
        unix(since),
        ALLOCATED,
        unix(server["created"]),
        server["name"] or "",
        server["tenant_id"],
        flavor["vcpus"],
        flavor["ram"],
        flavor["ephemeral"] + flavor["disk"] * (server.get("image") != ""),
    )
    return _with_end(launched, state, server.get("OS-SRV-USG:terminated_at") or server["updated"])


def _with_end(launched: Entry, state: str, at: str) -> list[Entry]:
    """Return the launch entry, followed by an end entry if the VM is shelved or deleted.

    Nova resets `launched_at` at each resize, so an end event also describes the last allocation.
    """
    end = replace(launched, state=state, at=max(unix(at), launched.at))
    return [launched] if state == ALLOCATED else [launched, end]


def project_line(project: str, name: str, department: str = "") -> str:
    """Encode a project's name as a point, so that it is still known after the project is gone."""
    return line(
        "project", {"project": project}, {"name": name, "department": department}, NANOSECONDS
    )


def pages(database: Database) -> Iterator[list[Entry]]:
    """Yield the ledger in pages by the VM id's first digit. Each VM's entries are in order."""
    for start in (*"0123456789abcdef", "[^0-9a-f]"):
        found = database.rows(f"SELECT * FROM allocation WHERE vm =~ /^{start}/", database=METERING)
        yield [Entry(**{each.name: row[each.name] for each in fields(Entry)}) for row in found]


def entries(database: Database) -> list[Entry]:
    """Return the whole ledger, with each VM's entries in order."""
    return [entry for page in pages(database) for entry in page]


def projects(database: Database) -> dict[str, str]:
    """Return the project names by id."""
    found = database.rows("SELECT * FROM project", database=METERING)
    return {row["project"]: row["name"] for row in found}


def departments(database: Database) -> dict[str, str]:
    """Return the names of the projects' departments by project id."""
    found = database.rows("SELECT * FROM project", database=METERING)
    return {row["project"]: row.get("department") or "" for row in found}
