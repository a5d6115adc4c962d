"""Opening and closing ports."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bob.errors import UsageError
from bob.vms.firewall import changed
from bob.vms.rules import Rule, parse

EGRESS = {"direction": "egress", "ethertype": "IPv4"}
EMPTY = dict.fromkeys(parse("1", "")[0].document())


@settings(derandomize=True, max_examples=50, deadline=None)
@given(st.lists(st.tuples(st.booleans(), st.integers(1, 20), st.integers(0, 9)), max_size=6))
def test_exactly_the_opened_ports_are_open_and_other_rules_stay(steps):
    known, expected = [EGRESS], set()
    for opens, first, more in steps:
        text, ports = f"{first}-{first + more}", {*range(first, first + more + 1)}
        change = (parse(text, "10.0.0.0/8"), ()) if opens else ((), parse(text, "", ""))
        known = [json.loads(each) for each in changed((EMPTY | each for each in known), *change)]
        expected = expected | ports if opens else expected - ports
    rules = filter(None, (Rule.of(EMPTY | each) for each in known))
    assert {port for each in rules for port in range(each.first, each.last + 1)} == expected
    assert EGRESS in known


@pytest.mark.parametrize(
    ("ports", "source"), [("", ""), ("0", ""), ("9-8", ""), ("1/sctp", ""), ("1", "10.0.0.1/8")]
)
def test_a_bad_rule_is_refused(ports, source):
    with pytest.raises(UsageError, match="is not a"):
        parse(ports, source)
