"""A month's bill, and its totals. Pure."""

from __future__ import annotations

import enum
from collections.abc import Callable
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

from bob.metering import usage

Row = dict[str, Any]
OWNER = "department", "project", "project_id"


class By(enum.StrEnum):
    """What a bill has one row for."""

    VM = "vm"
    RESOURCE = "resource"
    KIND = "kind"
    PROJECT = "project"
    DEPARTMENT = "department"


@dataclass(frozen=True)
class Bill:
    """The rows of the VMs and of all other resources. They have a `cost` if there are prices."""

    vms: list[Row]
    others: list[Row]
    currency: str = ""
    closed: bool = False

    def only(self, keep: Callable[[Row], bool]) -> Bill:
        """Return the bill with only some rows."""
        return replace(self, vms=[*filter(keep, self.vms)], others=[*filter(keep, self.others)])

    def rows(self, by: By) -> list[Row]:
        """Return rows or totals, the most expensive first. Totals are sums of rounded rows."""
        if by is By.VM:
            return self.vms
        found = [*map(_as_resource, self.vms), *self.others]
        if by is By.KIND:
            found = _totals(found, ("kind", "unit"), "amount", "cost")
        elif by is By.DEPARTMENT:
            found = _totals(self.rows(By.PROJECT), ("department",), "vms", *usage.HOURS, "cost")
        elif by is By.PROJECT:
            of_vms = {each["project_id"]: each for each in usage.by_project(self.vms)}
            none = {"vms": 0, **dict.fromkeys(usage.HOURS, Decimal(0))}
            found = [
                {key: each[key] for key in OWNER} | of_vms.get(each["project_id"], none) | each
                for each in _totals(found, OWNER, "cost")
            ]
        return sorted(found, key=lambda row: (-row.get("cost", 0), -row.get("core_hours", 0)))

    def costs(self) -> dict[str, Decimal]:
        """Return each project's cost by its id."""
        return {each["project_id"]: each.get("cost", Decimal(0)) for each in self.rows(By.PROJECT)}


def _as_resource(vm: Row) -> Row:
    own = {"kind": "vm", "name": vm["name"], "id": vm["id"], "amount": vm["hours"], "unit": "hours"}
    return {key: vm[key] for key in OWNER} | own | ({"cost": vm["cost"]} if "cost" in vm else {})


def _totals(rows: list[Row], keys: tuple[str, ...], *summed: str) -> list[Row]:
    found: dict[object, Row] = {}
    for row in rows:
        total = found.setdefault(tuple(row[key] for key in keys), {key: row[key] for key in keys})
        total |= {key: total.get(key, 0) + row[key] for key in summed if key in row}
    return list(found.values())
