"""From a load balancer's database rows to its configuration, and from the hosts' reports back to
the rows' statuses. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum

from sidecars.netns.records import MASTER, Json, State

ACTIVE, ERROR, DELETING = "ACTIVE", "ERROR", "PENDING_DELETE"
ONLINE, OFFLINE, DEGRADED = "ONLINE", "OFFLINE", "DEGRADED"
PROVISIONING, OPERATING = "provisioning_status", "operating_status"
# The tables with a status, children first, and the column that names the parent.
PARENTS = {
    "l7rule": "l7policy_id",
    "member": "pool_id",
    "health_monitor": "pool_id",
    "l7policy": "listener_id",
    "pool": "load_balancer_id",
    "listener": "load_balancer_id",
    "load_balancer": "id",
}
IRRELEVANT = (
    PROVISIONING,
    OPERATING,
    "name",
    "description",
    "created_at",
    "updated_at",
    "project_id",
)


class Progress(Enum):
    """Whether the hosts run a configuration."""

    WAITING, APPLIED, FAILED = range(3)


@dataclass(frozen=True)
class Tree:
    """One load balancer's rows, by table."""

    rows: Mapping[str, list[Json]]

    @property
    def root(self) -> Json:
        return self.rows["load_balancer"][0]

    def live(self, table: str, parent: Json, column: str = "") -> list[Json]:
        """Return a row's children that are enabled and not being deleted, without their status."""
        return [
            {key: value for key, value in row.items() if key not in IRRELEVANT}
            for row in self.rows[table]
            if row[column or PARENTS[table]] == parent["id"]
            and row.get("enabled", True)
            and row.get(PROVISIONING) != DELETING
        ]

    def doomed(self) -> dict[str, list[str]]:
        """Return the ids of the rows that are being deleted, and of their children, by table."""
        found: dict[str, list[str]] = {}
        for table, parent in reversed(PARENTS.items()):
            above = {ident for each in found.values() for ident in each}
            rows = self.rows[table]
            found[table] = [
                e["id"] for e in rows if e[PROVISIONING] == DELETING or e[parent] in above
            ]
        return {table: idents for table, idents in found.items() if idents}


def configuration(tree: Tree, foreign: Collection[str]) -> Json:
    """Return what HAProxy is to serve, without members at `foreign` addresses.

    Each listener's `certificates` are references to Barbican.
    """
    pools = {each["id"]: each for each in tree.live("pool", tree.root)}
    listeners = tree.live("listener", tree.root) if tree.root["enabled"] else []
    used = set()

    def link(row: Json, column: str) -> None:
        row[column] = row[column] if row[column] in pools else None
        used.add(row[column])

    for each in listeners:
        link(each, "default_pool_id")
        policies = sorted(tree.live("l7policy", each), key=lambda policy: policy["position"])
        each["policies"] = [
            e | {"rules": rules} for e in policies if (rules := tree.live("l7rule", e))
        ]
        for policy in each["policies"]:
            link(policy, "redirect_pool_id")
        each["cidrs"] = [e["cidr"] for e in tree.live("listener_cidr", each, "listener_id")]
        more = (e["tls_container_id"] for e in tree.live("sni", each, "listener_id"))
        each["certificates"] = list(filter(None, (each["tls_certificate_id"], *more)))
    for each in pools.values():
        each["members"] = [e for e in tree.live("member", each) if e["ip_address"] not in foreign]
        each["monitor"] = next(iter(tree.live("health_monitor", each)), None)
        each["persistence"] = next(iter(tree.live("session_persistence", each, "pool_id")), None)
    return {
        "listeners": listeners,
        "pools": [each for each in pools.values() if each["id"] in used],
    }


def progress(version: str, states: Iterable[State], *, overdue: bool) -> Progress:
    """Judge a change. It is applied once a master runs it, and all that could take over."""
    states = list(states)
    if any(each.rejected == version for each in states):
        return Progress.FAILED
    served = any((each.role, each.version) == (MASTER, version) for each in states)
    if served and (overdue or all(each.version == version for each in states if each.role)):
        return Progress.APPLIED
    return Progress.FAILED if overdue else Progress.WAITING


def provisioning(tree: Tree, outcome: Progress) -> dict[str, str]:
    """Return the new provisioning statuses by id.

    A failure marks only the innermost change, since Octavia locks the children of a row in ERROR.
    """
    rows = [(table, row) for table in PARENTS for row in tree.rows[table]]
    if outcome is Progress.APPLIED:
        return {row["id"]: ACTIVE for _, row in rows}
    pending = [(table, row) for table, row in rows if row[PROVISIONING].startswith("PENDING")]
    if outcome is Progress.WAITING or not pending:
        return {}
    is_new, innermost = tree.root[PROVISIONING] == "PENDING_CREATE", pending[0][0]
    return {row["id"]: ERROR if is_new or table == innermost else ACTIVE for table, row in pending}


def operating(
    tree: Tree, config: Json, states: Iterable[State], foreign: Collection[str]
) -> dict[str, str]:
    """Return the operating statuses by id."""
    masters = [each for each in states if each.role == MASTER]
    found = {
        row["id"]: ONLINE if row["enabled"] else OFFLINE for t in PARENTS for row in tree.rows[t]
    }
    health = max((each.health for each in masters), key=lambda e: sum(e.values()), default={})
    found |= _members(tree, health, foreign)
    found |= {each["id"]: OFFLINE for table in ("pool", "listener") for each in tree.rows[table]}
    found |= {each["id"]: ONLINE for each in config["listeners"]}
    for pool in config["pools"]:
        found[pool["id"]] = _overall([found[each["id"]] for each in tree.live("member", pool)])
    if tree.root["enabled"]:
        pools = _overall([found[each["id"]] for each in config["pools"]])
        found[tree.root["id"]] = pools if masters else ERROR
    return found


def _members(
    tree: Tree, health: Mapping[str, bool], foreign: Collection[str]
) -> Iterator[tuple[str, str]]:
    for pool in tree.rows["pool"]:
        for each in tree.live("member", pool):
            if each["ip_address"] in foreign:
                yield each["id"], ERROR
            elif not tree.live("health_monitor", pool):
                yield each["id"], "NO_MONITOR"
            elif health.get(each["id"]):
                yield each["id"], ONLINE if each["weight"] else "DRAINING"
            else:
                yield each["id"], ERROR if each["id"] in health else OFFLINE


def _overall(parts: list[str]) -> str:
    if parts and all(each == ERROR for each in parts):
        return ERROR
    return DEGRADED if {ERROR, DEGRADED} & {*parts} else ONLINE
