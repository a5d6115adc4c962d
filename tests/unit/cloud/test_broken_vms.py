import pytest

from bob.cloud import audit, broken_vms
from bob.services.nova import Server

NOW = 1e9


def findings(*servers):
    return [each["what"] for each in audit.judge(audit.Facts(servers, {}, now=NOW))["findings"]]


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
