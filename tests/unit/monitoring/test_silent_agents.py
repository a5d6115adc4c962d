import pytest

from bob.monitoring.silent_agents import REPORT_SECONDS, judge, silent
from healthcheck.findings import Level

HOST = "node-01"
DEAD_AGENT = [
    {"host": f"{HOST}.example.org", "alive": False, "binary": "neutron-openvswitch-agent"}
]


def service(**changes):
    return [{"host": HOST, "state": "down", "status": "enabled", "forced_down": False} | changes]


def test_both_agents_of_a_live_host_are_found():
    found = silent(service(), DEAD_AGENT, {HOST})
    assert found == {(HOST, "nova-compute"), (HOST, "bob-vm-switch")}
    assert not silent(service(state="up"), [{"host": HOST, "alive": True}], {HOST})


@pytest.mark.parametrize(
    ("services", "alive"),
    [(service(), ()), (service(status="disabled"), {HOST}), (service(forced_down=True), {HOST})],
)
def test_a_host_that_is_down_drained_or_fenced_is_not_blamed(services, alive):
    assert not silent(services, DEAD_AGENT, alive)


def test_a_routing_agent_counts_only_on_a_server():
    agents = [
        {"host": HOST, "alive": False, "binary": binary}
        for binary in ("neutron-l3-agent", "ironic-neutron-agent")
    ]
    assert silent(service(state="up"), agents, {HOST}, {HOST}) == {(HOST, "bob-vm-router")}
    assert not silent(service(state="up"), agents, {HOST}, ())


def test_only_a_lasting_silence_is_reported():
    since = {(HOST, "nova-compute"): 0.0}
    assert not list(judge(since, REPORT_SECONDS - 1))
    (found,) = judge(since, REPORT_SECONDS)
    assert f"no heartbeat from nova-compute on {HOST}" in found.what


def test_the_silence_of_many_hosts_is_one_critical_finding_more():
    found = list(judge({(f"node-{n}", "nova-compute"): 0.0 for n in range(300)}, REPORT_SECONDS))
    assert [each.level for each in found] == [Level.WARNING] * 10 + [Level.CRITICAL]
