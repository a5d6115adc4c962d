"""Stores the bills of closed months in Consul, where they never change and are backed up."""

from __future__ import annotations

import json
import zlib
from decimal import Decimal

from pydantic import BaseModel

from bob.clients.consul import Consul
from bob.errors import Permanent
from bob.keys import BILLS, CLOSED_MONTHS
from bob.metering.bill import Bill
from bob.metering.usage import HOURS
from bob.operations.record import new_id

PART_BYTES = 256 * 1024
DECIMALS = {*HOURS, "hours", "amount", "cost", "cost_per_hour"}


class Closed(BaseModel, frozen=True):
    """A closed month's costs by project id, and the key prefix of its rows."""

    currency: str
    costs: dict[str, Decimal]
    rows: str


def summary(consul: Consul, month: str) -> Closed | None:
    """Return a month's totals, if it is closed."""
    entry = consul.kv.get(CLOSED_MONTHS + month)
    return Closed.model_validate_json(entry.value) if entry else None


def close(consul: Consul, month: str, bill: Bill) -> None:
    """Store a month's bill, unless it is closed already. The last write commits it."""
    head = Closed(currency=bill.currency, costs=bill.costs(), rows=f"{BILLS}{month}/{new_id()}/")
    packed = zlib.compress(json.dumps([bill.vms, bill.others], default=str).encode())
    for start in range(0, len(packed), PART_BYTES):
        consul.kv.put(f"{head.rows}{start // PART_BYTES:04}", packed[start : start + PART_BYTES])
    consul.kv.put(CLOSED_MONTHS + month, head.model_dump_json(), cas=0)
    if kept := summary(consul, month):
        for key in consul.kv.keys(f"{BILLS}{month}/"):
            if not key.startswith(kept.rows):
                consul.kv.delete(key)


def read(consul: Consul, month: str) -> Bill | None:
    """Return a month's bill, if it is closed."""
    if (head := summary(consul, month)) is None:
        return None
    try:
        text = zlib.decompress(b"".join(each.value for each in consul.kv.list(head.rows)))
    except zlib.error:
        cure = f"Restore {head.rows} from a backup of Consul."
        raise Permanent(f"the bill of {month} is damaged", cure=cure) from None
    vms, others = json.loads(
        text,
        object_hook=lambda row: row | {key: Decimal(row[key]) for key in DECIMALS & row.keys()},
    )
    return Bill(vms, others, head.currency, closed=True)
