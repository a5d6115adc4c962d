"""The provider's checks and decisions."""

import pytest

from sidecars.netns import haproxy, haproxy_config
from sidecars.netns.records import State
from sidecars.octavia import checks, decide
from sidecars.octavia.decide import Progress
from sidecars.octavia.ownership import Ownership
from tests.balancers import tree
from tests.certificates import self_signed

UPDATING, DELETING = ({"provisioning_status": f"PENDING_{each}"} for each in ("UPDATE", "DELETE"))
MASTER = State("master", "new")


@pytest.mark.parametrize(
    ("states", "overdue", "outcome"),
    [
        ([MASTER, State("backup", "new")], False, Progress.APPLIED),
        ([MASTER, State()], False, Progress.APPLIED),
        ([MASTER, State("backup", "old")], False, Progress.WAITING),
        ([MASTER, State("backup", "old")], True, Progress.APPLIED),
        ([State("backup", "new")], False, Progress.WAITING),
        ([], True, Progress.FAILED),
        ([State("master", "old", rejected="new")], False, Progress.FAILED),
    ],
)
def test_progress(states, overdue, outcome):
    assert decide.progress("new", states, overdue=overdue) is outcome


def test_a_failed_change_leaves_its_parents_open_to_a_correction():
    known = tree(load_balancer=UPDATING, pool=UPDATING, member=UPDATING)
    found = decide.provisioning(known, Progress.FAILED)
    assert found == {"member": "ERROR", "pool": "ACTIVE", "load_balancer": "ACTIVE"}


def test_a_deleted_pool_takes_only_its_own_children():
    known = tree(pool=[DELETING, {"id": "other"}], member=[{}, {"id": "m", "pool_id": "other"}])
    assert known.doomed() == {"pool": ["pool"], "member": ["member"]}
    assert decide.configuration(known, ())["listeners"][0]["default_pool_id"] is None


@pytest.mark.parametrize(
    ("health", "foreign", "expected"),
    [
        ({"a": True, "b": True}, (), "ONLINE ONLINE"),
        ({"a": False, "b": True}, (), "ERROR DEGRADED"),
        ({"a": False, "b": False}, (), "ERROR ERROR"),
        ({"b": True}, ("10.0.0.9",), "ERROR DEGRADED"),
    ],
)
def test_a_members_health_reaches_its_balancer(health, foreign, expected):
    known = tree(member=[{"id": "a", "ip_address": "10.0.0.9"}, {"id": "b"}], health_monitor={})
    config = decide.configuration(known, foreign)
    found = decide.operating(known, config, [State("master", health=health)], foreign)
    assert f"{found['a']} {found['load_balancer']}" == expected
    assert len(config["pools"][0]["members"]) == 2 - len(foreign)
    assert decide.operating(known, config, [State("backup")], foreign)["load_balancer"] == "ERROR"


@pytest.mark.parametrize(
    ("part", "error"),
    [
        ({"protocol": "UDP"}, checks.Unsupported),
        ({"monitor_address": "::1"}, checks.Unsupported),
        ({"insert_headers": {"X-SSL-Client-DN": "true"}}, checks.Unsupported),
        ({"url_path": "/\n"}, ValueError),
        ({"cookie_name": "a b"}, ValueError),
        ({"tls_ciphers": "none such"}, ValueError),
        ({"certificate": self_signed()[0], "private_key": self_signed()[1]}, ValueError),
    ],
)
def test_a_nested_mistake_is_refused(part, error):
    with pytest.raises(error):
        checks.check([{"listeners": [{"default_pool": part}]}])


def test_only_shared_subnets_have_addresses_of_others(monkeypatch):
    ports = [
        ("me", "lan", 1),
        ("you", "lan", 2),
        ("you", "yours", 3),
        ("", "lan", 4),
        ("me", "mine", 5),
    ]
    listed = {
        "subnets": [{"id": "lan", "cidr": "10.0.0.0/24"}],
        "floatingips": [{"floating_ip_address": "10.0.0.4"}],
        "ports": [
            {"project_id": p, "fixed_ips": [{"subnet_id": s, "ip_address": f"10.0.0.{n}"}]}
            for p, s, n in ports
        ],
    }
    monkeypatch.setattr(Ownership, "_list", lambda _, kind, **__: listed[kind])
    addresses = [f"10.0.0.{each}" for each in range(1, 8)]
    assert Ownership().foreign("me", addresses, addresses[4:6]) == {"10.0.0.2", "10.0.0.6"}


def test_statistics_survive_a_reload():
    known = {"process": "", "totals": {}}
    for process, count in (("1", 5), ("1", 7), ("2", 1), ("2", 3)):
        known = haproxy.accumulated(known, process, {"l": dict.fromkeys(haproxy.TOTALS, count)})
    assert known["totals"]["l"]["bytes_in"] == 10


def test_only_unchanged_servers_keep_their_state():
    old = "  server a x check\n  server b x check\n  server c x check\n"
    new = "  server a x check\n  server b y check\n  server c x\n"
    states = "1\n# head\n1 p 1 a\n1 p 2 b\n1 p 3 c\n\n"
    assert haproxy_config.kept_states(states, old, new) == "1\n# head\n1 p 1 a\n"
