"""Reads load balancers from Octavia's database, and writes their statuses and statistics."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from octavia.api.drivers.driver_agent.driver_updater import DriverUpdater
from octavia.common.data_models import ListenerStatistics
from octavia.db import api, models, repositories
from sqlalchemy import select

from sidecars.netns.records import Json
from sidecars.octavia.decide import OPERATING, PARENTS, PROVISIONING, Tree

DELETED = "DELETED"
TABLES = models.LoadBalancer.metadata.tables
CHILDREN = {
    "load_balancer": ("vip", "listener", "pool"),
    "listener": ("l7policy", "sni", "listener_cidr"),
    "pool": ("member", "health_monitor", "session_persistence"),
    "l7policy": ("l7rule",),
}


def _rows(session: Any, table: str, column: str, wanted: list[str]) -> list[Json]:
    query = TABLES[table].select().where(TABLES[table].c[column].in_(wanted))
    found = session.execute(query.order_by(*TABLES[table].primary_key)).mappings() if wanted else ()
    return [dict(row) for row in found if row.get(PROVISIONING) != DELETED]


def balancers(*, pending: bool) -> set[str]:
    """Return the ids of all load balancers, or of those that the API has just changed."""
    table = TABLES["load_balancer"].c
    wanted = table[PROVISIONING].like("PENDING%") if pending else table[PROVISIONING] != DELETED
    with api.get_engine().connect() as connection:
        return set(connection.scalars(select(table.id).where(wanted)))


def read(ident: str) -> Tree | None:
    """Read a load balancer in one transaction. Return None if it is deleted."""
    with api.session().begin() as session:
        rows = {"load_balancer": _rows(session, "load_balancer", "id", [ident])}
        for parent, tables in CHILDREN.items():
            parents = [row["id"] for row in rows[parent]]
            rows |= {table: _rows(session, table, f"{parent}_id", parents) for table in tables}
    return Tree(rows) if rows["load_balancer"] else None


def write(tree: Tree, provisioning: Mapping[str, str], operating: Mapping[str, str]) -> None:
    """Store the statuses that differ, unless the API has changed them meanwhile."""
    with api.session().begin() as session:
        for name in reversed(PARENTS):  # the order in which the API locks them
            table = TABLES[name]
            for row in tree.rows[name]:
                for column, new in ((PROVISIONING, provisioning), (OPERATING, operating)):
                    if new.get(row["id"], row[column]) != row[column]:
                        same = table.c.id == row["id"], table.c[column] == row[column]
                        session.execute(
                            table.update().where(*same).values({column: new[row["id"]]})
                        )


def delete(doomed: Mapping[str, list[str]]) -> None:
    """Delete rows through Octavia, which also releases their quota and the VIP's port."""
    updater = DriverUpdater()
    with updater.db_session:
        for table in (each for each in PARENTS if each in doomed):
            plural = f"{table.replace('_', '')}s".replace("policys", "policies")
            status = {plural: [{"id": each, PROVISIONING: DELETED} for each in doomed[table]]}
            if fault := updater.update_loadbalancer_status(status).get("fault_string"):
                raise OSError(fault)


def purge() -> None:
    """Remove the rows that deleted load balancers and listeners leave behind."""
    statistics, listeners = TABLES["listener_statistics"], select(TABLES["listener"].c.id)
    with api.session().begin() as session:
        for each in session.query(models.LoadBalancer).filter_by(provisioning_status=DELETED):
            session.delete(each)
        session.execute(statistics.delete().where(statistics.c.listener_id.not_in(listeners)))


def write_statistics(replicas: Iterable[Json]) -> None:
    """Store the counters of one load balancer's replicas.

    Octavia adds up all rows of a listener, so those of former replicas still count. It takes the
    open connections only from the row that is named after the listener.
    """
    table, active = repositories.ListenerStatisticsRepository(), Counter[str]()
    with api.session().begin() as session:
        for each in replicas:
            for listener, totals in each["totals"].items():
                table.replace(session, ListenerStatistics(listener, each["series"], **totals))
                active[listener] += totals["active_connections"]
        for listener, count in active.items():
            table.replace(session, ListenerStatistics(listener, listener, active_connections=count))
