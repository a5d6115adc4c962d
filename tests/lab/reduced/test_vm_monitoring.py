"""Metrics, rules, alerts and metering of real VMs."""

import time

import pytest

from bob.cloud import defaults
from tests.lab import tiny_guest
from tests.lab.clouds import said
from tests.lab.harness import LONG, await_none, await_true
from tests.lab.monitored import await_message, query, receiving
from tests.receivers import webhook

pytestmark = [pytest.mark.monitoring, pytest.mark.alone, pytest.mark.full]
NAME = '=1+1, "o\'neil" [b]'


def create(api, name):
    body = {
        "name": name, "host": "n3", "networks": "none", "imageRef": tiny_guest.image(api).id,
        "flavorRef": defaults.ensure_size(api, defaults.Size(1, 128, 1)).id,
    }  # fmt: skip
    vm = api.compute.post("/servers", json={"server": body}, microversion="2.74").json()["server"]
    return api.compute.wait_for_server(api.compute.get_server(vm["id"]), interval=1, wait=LONG)


def test_the_services_report(cloud):
    for field, measurement in [
        ("writes_per_s", "ceph"), ("stored_bytes", "ceph_pool"), ("queries_per_s", "galera"),
        ("queues", "rabbitmq"), ("connections", "rabbitmq"),
    ]:  # fmt: skip
        above = "" if measurement == "ceph" else f'WHERE "{field}" > 0'
        assert query(cloud, f'SELECT last("{field}") FROM {measurement} {above}')


def test_a_vms_load_trips_a_rule_and_its_guest_reports_file_systems(cloud, key, tmp_path):
    vm, file = cloud.launch(key), tmp_path / "rules.yaml"
    recent = f"vm = '{vm['id']}' AND time > now() - 2m"
    (root,) = query(cloud, f"SELECT * FROM vm_filesystem WHERE {recent} AND mount = '/'")
    assert root["used_bytes"] == pytest.approx(
        int(said(vm, key, "df -B1 --output=used / | tail -1")), rel=0.1
    )
    file.write_text(
        f"rules: [{{name: busy, metric: vm.cpu_percent, where: {{name: {vm['name']}}}, "
        "above: 25, window: 1m, aggregate: last}]"
    )
    query(cloud, f"SELECT cpu_percent FROM vm WHERE {recent} AND cpu_percent < 10")
    with receiving(cloud) as (hook, _):
        cloud.bob("alert", "rules", str(file))
        await_true(
            lambda: cloud.asked("alert", "ls")["rules"][0]["state"] == "ok",
            what="the rule is evaluated", deadline=LONG, interval=5,
        )  # fmt: skip
        said(vm, key, "sudo systemd-run sha256sum /dev/zero")
        await_message(hook, f"WARNING: busy: vm.cpu_percent is above 25 for {vm['name']}")
    assert cloud.asked("top")["vms"][0]["vm"] == vm["id"]
    file.write_text("rules: []")
    cloud.bob("alert", "rules", str(file))
    cloud.bob("vm", "rm", vm["name"], "--yes")


def test_usage_matches_a_known_schedule(cloud):
    """One core, then two. Each change lies between two readings of the clock."""
    api = cloud.openstack()
    large = defaults.ensure_size(api, defaults.Size(2, 256, 1))
    with webhook(cloud.lab.sandbox.layout.machine_address) as hook:

        def await_event(kind):
            def published():
                events = (event for call in hook.calls for event in call.body)
                mine = (e for e in events if ["instance_id", 1, vm.id] in e["traits"])
                return f"compute.instance.{kind}" in {event["event_type"] for event in mine}

            await_true(published, what=kind, deadline=LONG)

        cloud.bob("monitoring", "publish", hook.url)
        early, vm, late = [time.time()], create(api, NAME), [time.time()]
        await_event("create.end")
        query(cloud, f"SELECT cpu_percent FROM vm WHERE vm = '{vm.id}'")
        early.append(time.time())
        api.compute.resize_server(vm, large)
        api.compute.wait_for_server(vm, "VERIFY_RESIZE", interval=1, wait=LONG)
        late.append(time.time())
        api.compute.confirm_server_resize(vm)
        await_event("resize.confirm.end")
        early.append(time.time())
        api.compute.delete_server(vm)
        api.compute.wait_for_delete(vm, interval=1, wait=LONG)
        late.append(time.time())
        await_event("delete.end")
        cloud.bob("monitoring", "publish", "--off")

    def row():
        return next(each for each in cloud.asked("usage")["vms"] if each["id"] == vm.id)

    used = row()
    least, most = 2 * early[2] - late[1] - late[0], 2 * late[2] - early[1] - early[0]
    print(f"{used['core_hours'] * 3600:.0f} core-seconds; expected {least:.0f} to {most:.0f}")
    assert least - 3 <= used["core_hours"] * 3600 <= most + 3
    assert used["memory_gib_hours"] == pytest.approx(used["core_hours"] / 8, abs=1e-4)
    assert (used["name"], used["state"]) == (NAME, "deleted")
    assert "\"'=1+1" in cloud.bob("usage", "-o", "csv")
    await_true(
        lambda: (cloud.asked("usage")["reconciled"] or 0) > late[2],
        what="the reconciliation", deadline=2 * LONG, interval=10,
    )  # fmt: skip
    assert (row()["core_hours"], row()["project"]) == (used["core_hours"], "admin")


def test_the_alert_of_a_dead_host_says_where_its_vm_went(cloud):
    api = cloud.openstack()
    vm = create(api, NAME)

    def others():
        alerts = cloud.asked("alert", "ls")["alerts"]
        return [each["title"] for each in alerts if each["state"] == "pending"]

    with receiving(cloud) as (hook, _):
        with cloud.without("n3"):
            began, first = time.time(), await_message(hook, "CRITICAL: n3 is down")
            print(f"delivered after {first.at - began:.1f} s")
            host = await_true(
                lambda: {api.compute.get_server(vm["id"]).compute_host} - {"n3"},
                what="the evacuation", deadline=LONG, interval=2,
            ).pop()  # fmt: skip
            await_none(others, "side effects would be sent later", LONG, interval=5)
        last = await_message(hook, "RESOLVED: n3", 2 * LONG)
    assert NAME in first.body["message"]
    assert f"{NAME}: running on {host}, down for about" in last.body["message"]
    assert [call for call in hook.calls if "busy" not in call.body["title"]] == [first, last]
    api.compute.delete_server(vm["id"])
