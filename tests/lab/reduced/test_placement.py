"""Host groups, affinity, balancing by load, autoscaling and the start order, on real Nova."""

import json
import subprocess
from datetime import datetime
from pathlib import Path

import pytest

from bob.commands._cluster import load_context
from bob.commands._operation import follow
from bob.operations.record import Request
from bob.services.specs import read_spec
from bob.updates.by_load import HOLD_SECONDS
from tests.lab import console, day_two
from tests.lab.company import TINY, eventually, vm_id
from tests.lab.end_state import consul, nomad
from tests.lab.everyday import MARKS, forget_failures, run, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS


def hosts(cloud, *names):
    found = {e["name"]: e for e in cloud.asked("vm", "ls")["machines"] if e["state"] == "runs"}
    return [found.get(each, {}).get("host") for each in names]


@pytest.fixture
def group(cloud):
    yield "licensed"
    for each in cloud.asked("vm", "ls")["machines"]:
        if each["name"] in ("bound", "owned", "later"):
            cloud.bob("vm", "rm", each["id"], "--yes")
    admin = console.operator(cloud.lab)
    admin.until("/placement", lambda data, _: not data["host_groups"][0]["vms"])
    admin.run("remove-host-group", name="licensed")
    assert not cloud.asked("host-group", "ls")["host_groups"]


def test_groups_hold_through_a_failover(cloud, company, group, key):
    company.add_user("buyer", project="store")
    company.admin.run("set-host-group", name=group, hosts="n3", projects="store")
    company.script("buyer").run("launch", name="owned", **TINY)
    tiny(cloud, key, "bound", "--host-group", group)
    tiny(cloud, key, "later")
    company.admin.run("vm-bind", vm=vm_id(company.admin, "later"), host_group=group)
    bound = "bound", "owned", "later"
    assert hosts(cloud, *bound) == ["n3"] * 3
    assert "host group" in run(cloud, "vm", "move", "owned", "n1").stderr
    assert "bound, later" in run(cloud, "host-group", "rm", group, "--yes").stderr
    assert run(cloud, "what-if", "n3", "-o", "json").stdout.count("group has no room") == 3
    eventually(lambda: "extend their host group" in company.doctor(), "a finding")

    cloud.bob("host-group", "set", group, "n2", "n3", "--yes")
    assert cloud.asked("host-group", "ls")["host_groups"] == [
        {"name": group, "hosts": ["n2", "n3"], "projects": ["Sales/store"], "vms": 3}
    ]
    app = [each["name"] for each in tiny(cloud, key, "app", "--count", "3", "--together", "app")]
    assert len({*hosts(cloud, *app)}) == 1
    for name, host in zip(app, ("n3", "n3", "n1"), strict=True):
        cloud.bob("vm", "move", name, host)
    eventually(lambda: "should share a host" in company.doctor(), "a finding")
    cloud.bob("balance", "--yes")
    assert hosts(cloud, *app) == ["n3"] * 3

    for name in bound:
        cloud.bob("vm", "move", name, "n3")
    forget_failures(cloud, "n3")
    with cloud.without("n3"):
        eventually(lambda: run(cloud, "vm", "ls").stdout.count(" n3 ") == 0, "the evacuation")
        eventually(lambda: {*hosts(cloud, *bound, *app)} <= {"n1", "n2"}, "running VMs")
        assert hosts(cloud, *bound) == ["n2"] * 3
        assert len({*hosts(cloud, *app)}) == 1


def test_an_api_gets_an_instance_while_its_requests_queue(cloud):
    assert "not queued" in run(cloud, "scale", "haproxy", "1", "--up-to", "2", "--yes").stderr
    catalogue = Path(__file__).parents[2] / "data/catalogue"
    cloud.bob("deploy", "slow", "--catalogue", str(catalogue), "--yes")
    argv = ["wrk", "-t1", "-c12", "-d1h", f"https://{cloud.shared}/slow/"]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as load:
        try:
            cloud.bob("scale", "slow", "1", "--up-to", "2", "--yes")
            eventually(lambda: len(cloud.instances("slow")) == 2, "a second instance")
            day_two.await_finding(cloud.lab, "its maximum of instances")
            cloud.bob("scale", "slow", "2", "--yes")
            assert read_spec(consul(cloud.lab), "slow").bounds is None
        finally:
            load.kill()
            cloud.lab.patiently("undeploy", "slow", "--yes")


def test_a_saturated_host_is_excluded_only_while_an_instance_is_added(cloud, monkeypatch):
    monkeypatch.setenv("BOB_STATE", str(cloud.lab.state))
    context = load_context(cloud.lab.sandbox.name)
    (first,) = cloud.allocations("placement").values()
    others = {*day_two.hosts(cloud.lab)} - {first.node_name}
    try:
        for saturated in sorted(others):
            cloud.bob("scale", "placement", "1", "--up-to", "2", "--yes")
            follow(
                context, Request("autoscale", "placement", {"count": 2, "excluded": [saturated]})
            )
            running = cloud.allocations("placement")
            assert {e.node_name for e in running.values() if e.id != first.id} == others - {
                saturated
            }
            eventually(
                lambda: "'!='" not in str(nomad(cloud.lab).jobs.get("placement")), "all hosts"
            )
            cloud.lab.sound()
            assert cloud.allocations("placement").keys() == running.keys()
    finally:
        cloud.lab.patiently("scale", "placement", "1", "--yes")


def test_balancing_by_load_reads_the_stored_metrics(cloud):
    def planned():
        return run(cloud, "balance", "--load", "--plan", "-o", "json").stdout

    found = json.loads(await_true(planned, what="metrics", deadline=HOLD_SECONDS, interval=30))
    assert [each["host"] for each in found["hosts"]] == day_two.hosts(cloud.lab)
    assert all(0 < each["before"] <= 1.01 for each in found["hosts"])


def test_vms_start_in_their_order_after_a_shutdown(cloud, key):
    made = {name: tiny(cloud, key, name)[0]["id"] for name in ("dns", "web", "off", "other")}
    admin = console.operator(cloud.lab)
    admin.act("vm-order", vm=vm_id(admin, "dns"), order=1, delay="20s")
    for name in ("web", "off"):
        cloud.bob("vm", "order", name, "2")
    cloud.bob("vm", "stop", "off")
    assert [each["order"] for each in admin.get("/placement")["start_order"]] == [1, 2, 2]
    cloud.bob("shutdown", "--grace", "5s", "--yes")
    day_two.await_off(cloud.lab)
    cloud.bob("startup")
    day_two.await_idle(cloud.lab)
    cloud.lab.sound(deadline=3 * LONG)

    def starts(name):
        log = f'/var/log/libvirt/qemu/"$(virsh domname {made[name]})".log'
        lines = cloud.lab.on(shown(cloud, name)["host"], f"grep ': starting up' {log}")
        return [datetime.fromisoformat(each.partition(": ")[0]) for each in lines.splitlines()]

    assert [bool(each) for each in hosts(cloud, *made)] == [True, True, False, True]
    (_, dns), (_, web) = starts("dns"), starts("web")
    assert (web - dns).total_seconds() >= 20
