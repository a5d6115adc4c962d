import pytest

from bob.cloud import audit, broken_vms
from bob.services.nova import Server
from computeha.model import ending

NOW = 1e9


def findings(*servers):
    found = audit.judge(audit.Facts(servers, {}, now=NOW))
    assert len(found["broken_vms"]) == len(found["findings"])
    return [each["what"] for each in found["findings"]]


@pytest.mark.parametrize(
    ("host", "state", "task", "age", "expected"),
    [
        ("node-01", "error", "", 0, ["web on node-01 is in ERROR"]),
        ("", "error", "", 0, []),
        ("node-01", "error", "rebooting_hard", 60, []),
        ("node-01", "active", "", 9999, []),
        ("node-01", "active", "migrating", 3600,
         ["web on node-01 has been in the task state migrating for over an hour"]),
    ],
)  # fmt: skip
def test_a_vm_in_error_or_stuck_is_a_finding(host, state, task, age, expected):
    assert (
        findings(Server("id", "web", host, state=state, task=task, updated=NOW - age)) == expected
    )


def test_many_are_counted():
    found = findings(*(Server(f"id{n}", f"vm{n}", "node-01", state="error") for n in range(50)))
    assert found[broken_vms.LISTED :] == ["40 more VMs are in ERROR or stuck"]


ELSEWHERE = {"binding:host_id": "n2"}


@pytest.mark.parametrize(
    ("vm", "change", "named"),
    [
        ({}, {}, False),
        ({}, {"binding:host_id": "n1.example.org"}, False),
        ({}, ELSEWHERE, True),
        ({}, {"binding:host_id": ""}, True),
        ({}, {"binding:vif_type": "binding_failed"}, True),
        ({"task": "migrating"}, ELSEWHERE, False),
        ({"state": "stopped"}, ELSEWHERE, False),
        ({"specs": {"resources:VCPU": "0"}}, ELSEWHERE, False),
        ({}, ELSEWHERE | {"project_id": "another"}, False),
        ({}, ELSEWHERE | {"device_owner": "trunk:subport"}, False),
        ({}, ELSEWHERE | {"device_id": "another"}, False),
    ],
)
def test_a_running_vm_needs_its_ports_on_its_host(vm, change, named):
    servers = [Server("id", "web", "n1", project="lab", **{"state": "active", **vm})]
    port = {
        "device_id": "id", "device_owner": "compute:nova", "binding:host_id": "n1",
        "project_id": "lab", "binding:vif_type": "ovs",
    }  # fmt: skip
    facts = audit.Facts(servers, {}, unbound=broken_vms.unbound(servers, [port | change]))
    found = audit.judge(facts)["findings"]
    assert [each["cure"] for each in found] == ["bob vm restart --hard id"] * named


VM = "0b6e3c52-7f0a-4d55-9c1e-5a2f8d417c90"


@pytest.mark.parametrize(
    ("hosts", "task", "age", "expected"),
    [
        ("n1", "", 60, []),
        ("n2", "", 60, ["web runs on n2, but Nova has it on n1"]),
        ("n1 n2", "", 60, ["web runs on both n1 and n2, which can corrupt its disks"]),
        ("n1 n2", "migrating", 60, []),
        ("n1 n2", "", 5, []),
    ],
)
def test_a_vm_on_another_host_is_reported_and_gets_no_advice_to_just_restart(
    hosts, task, age, expected
):
    vm = Server(VM, "web", "n1", state="active", task=task, updated=NOW - age)
    running = {host: {ending(VM)} for host in hosts.split()}
    unbound = [vm] if "n2" in hosts and not task else []
    found = audit.judge(audit.Facts([vm], {}, running, now=NOW, unbound=unbound))
    assert found["broken_vms"] == [f"VM host: {each}" for each in expected]
