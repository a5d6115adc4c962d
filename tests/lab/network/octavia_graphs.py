"""Runs in Octavia's container: compares its own graphs with Bob's, and counts their queries.

The argument is the source of `sidecars.octavia.graphs`. Prints JSON.
"""

import json
import sys
import time
import uuid
from types import ModuleType

from octavia.api.v2.types import (
    health_monitor,
    l7policy,
    l7rule,
    listener,
    load_balancer,
    member,
    pool,
)
from octavia.common import data_models, service
from octavia.db import api, models
from sqlalchemy import event
from wsme.rest.json import tojson

RESPONSES = {
    models.LoadBalancer: load_balancer.LoadBalancerResponse,
    models.Listener: listener.ListenerResponse,
    models.Pool: pool.PoolResponse,
    models.Member: member.MemberResponse,
    models.HealthMonitor: health_monitor.HealthMonitorResponse,
    models.L7Policy: l7policy.L7PolicyResponse,
    models.L7Rule: l7rule.L7RuleResponse,
}


def ident(model, number):
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{model.__name__}{number}"))


def create(session, size):
    """A load balancer with `size` rows of each kind."""

    def add(model, number, **columns):
        status = {"provisioning_status": "ACTIVE", "operating_status": "ONLINE", "enabled": True}
        session.add(row := model(id=ident(model, number), **status, **columns))
        row.tags = [row.id]
        session.flush()
        return row.id

    root = {"load_balancer_id": add(models.LoadBalancer, 0)}
    session.add(models.Vip(ip_address="192.0.2.1", vnic_type="normal", **root))
    limits = dict.fromkeys(("load_balancer", "listener", "pool", "l7policy"), size)
    session.add(models.Quotas(project_id=ident(models.Quotas, 0), **limits))
    for n in range(size):
        own = add(
            models.Pool, n, protocol="HTTP", lb_algorithm="ROUND_ROBIN", tls_enabled=False, **root
        )
        add(
            models.Member,
            n,
            pool_id=own,
            ip_address="192.0.2.2",
            protocol_port=80,
            backup=False,
            vnic_type="normal",
        )
        times = dict.fromkeys(("delay", "timeout", "fall_threshold", "rise_threshold"), 1)
        add(models.HealthMonitor, n, pool_id=own, type="TCP", **times)
        front = add(
            models.Listener, n, protocol="HTTP", protocol_port=n + 1, default_pool_id=own, **root
        )
        session.add(models.ListenerCidr(listener_id=front, cidr="192.0.2.0/24"))
        session.add(models.SessionPersistence(pool_id=own, type="SOURCE_IP"))
        action = {"action": "REDIRECT_TO_POOL", "redirect_pool_id": own, "position": size - n}
        policy = add(models.L7Policy, n, listener_id=ident(models.Listener, 0), **action)
        add(models.L7Rule, n, l7policy_id=policy, type="PATH", compare_type="EQUAL_TO", value="/")


def plain(value, seen):
    if isinstance(value, list):
        return [plain(each, seen) for each in value]
    if not isinstance(value, data_models.BaseDataModel):
        return value
    if id(value) in seen:
        return seen[id(value)]
    seen[id(value)] = len(seen)
    return {name: plain(each, seen) for name, each in sorted(vars(value).items())}


def read(session, queries):
    """One graph from each table, their responses, and the average cost of one."""
    found, before, began = [], len(queries), time.process_time()
    for model in RESPONSES:
        session.expunge_all()
        found.append(session.query(model).filter_by(id=ident(model, 0)).one().to_data_model())
    cost = {"queries": len(queries) - before, "cpu_ms": 1000 * (time.process_time() - began)}
    shown = [
        tojson(e, e.from_data_model(one)) for e, one in zip(RESPONSES.values(), found, strict=True)
    ]
    return plain(found, {}), shown, {name: round(e / len(found)) for name, e in cost.items()}


def read_quota(session):
    """A quota, whose columns are named like the other tables' relationships."""
    session.expunge_all()
    row = session.query(models.Quotas).filter_by(project_id=ident(models.Quotas, 0)).one()
    return plain(row.to_data_model(), {})


def assert_same(*both):
    lines = (json.dumps(each, indent=0, default=str).splitlines() for each in both)
    for ours, theirs in zip(*lines, strict=True):
        assert ours == theirs, (ours, theirs)


def main():
    exec(sys.argv[1], vars(graphs := ModuleType("graphs")))
    service.prepare_service(["octavia"])
    original, queries, costs = graphs.OctaviaBase.to_data_model, [], {}
    event.listen(api.get_engine(), "before_cursor_execute", lambda *each: queries.append(each[2]))
    for size in (3, 2, 20):  # the first fills the cache of compiled queries
        with api.get_session() as session:  # never committed
            create(session, size)
            graphs.OctaviaBase.to_data_model = original
            stock, quota = read(session, queries), read_quota(session)
            graphs.install()
            graphs.SHALLOW.set(False)
            whole = read(session, queries)
            assert_same(read_quota(session), quota)
            graphs.SHALLOW.set(True)
            shallow = read(session, queries)
            assert_same(whole[0], stock[0])
            assert_same(shallow[1], stock[1])
            costs[size] = {"stock": stock[2], "whole": whole[2], "shallow": shallow[2]}
    print(json.dumps(costs))


if __name__ == "__main__":
    main()
