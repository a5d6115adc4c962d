"""The section `compute_ha`: what it may say, and which times would let a VM run twice."""

from __future__ import annotations

import json
import re

import pytest

from inventory import Cluster, load
from tests.unit.inventory.files import GOOD, violations, warnings

LAST = GOOD.count("\n") + 1
TIMES = "compute_ha.times"
ROWS = {"up up": "none", "up down": "fence", "down up": "alert", "down down": "fence"}
"""GOOD has two networks."""


@pytest.fixture
def section(write):
    """The good file with compute nodes and this section as its last line."""

    def put(text: str):
        roles = GOOD.replace("    zone:", "    roles: [compute]\n    zone:")
        return write(f"{roles}compute_ha: {text}\n")

    return put


def matrix(**changes: str) -> str:
    rows = ROWS | {row.replace("_", " "): action for row, action in changes.items()}
    return json.dumps({"matrix": {row: action for row, action in rows.items() if action}})


BROKEN = [
    ("{times: {lease: 3.9}}", f"{TIMES}.lease", "3.9 s < 4 s: a renewal must have time to fail"),
    ("{times: {kill: 0.5}}", f"{TIMES}.kill", "0.5 s < 1 s"),
    ("{times: {watchdog: 4}}", f"{TIMES}.watchdog", "4 s < 5 s"),
    ("{times: {margin: 2}}", f"{TIMES}.margin", "2 s < 2.15 s: 1 s and 5 % of lease + kill + "),
    ("{times: {lease: 100}}", f"{TIMES}.margin", "5 s < 6.75 s"),
    ("{times: {lease: yes}}", f"{TIMES}.lease", "must be a valid number"),
    ("{times: {kill: .inf}}", f"{TIMES}.kill", "finite number"),
    ("{times: {kil: 3}}", f"{TIMES}.kil", "did you mean kill?"),
    ("{hold: 0}", "compute_ha.hold", "greater than 0"),
    ("{mod: act}", "compute_ha.mod", "did you mean mode?"),
    ("{mode: on}", "compute_ha.mode", "must be 'act' or 'observe'"),
    ("{max_percent: 101}", "compute_ha.max_percent", "less than or equal to 100"),
    ("{watchdog: softdog}", "compute_ha.watchdog", "a device like /dev/watchdog"),
    ("{compute_unit: a b}", "compute_ha.compute_unit", "the name of a systemd unit"),
    ("{ceph_keyring: keys}", "compute_ha.ceph_keyring", "write an absolute path, or none"),
    ("", "compute_ha", "has no value"),
    ("yes", "compute_ha", "must be a mapping of keys to values"),
    (matrix(up_down=""), "compute_ha.matrix", "rows are missing (mgmt, storage): up down"),
    (matrix(up_up="alert"), "compute_ha.matrix.up up", "alert, while all networks are up"),
    (matrix(up_up_up="none"), "compute_ha.matrix.up up up", "3 words for 2 networks: mgmt, sto"),
    (matrix(up_dwn="none"), "compute_ha.matrix.up dwn", "'dwn' is neither up nor down"),
    (matrix(mgmt_down="none"), "compute_ha.matrix.mgmt down", "'mgmt' is neither up nor down"),
    (matrix(up__down="none"), "compute_ha.matrix.up  down", "the same row is given twice"),
    (matrix(up_down="kill"), "compute_ha.matrix.up down", "'none', 'alert', 'migrate' or 'fence'"),
]


@pytest.mark.parametrize(("text", "key", "message"), BROKEN)
def test_broken_law_is_named_with_its_numbers(section, text, key, message):
    found = violations(section(text))
    assert any(key == name and message in said for _, name, said in found), found
    assert {line for line, _, _ in found} == {LAST + 3}, "each of the nodes has one line more"


def test_one_wrong_value_does_not_hide_another(section):
    found = violations(section("{mode: on, times: {watchdog: 1}}"))
    assert [key for _, key, _ in found] == ["compute_ha.mode", f"{TIMES}.watchdog"]


@pytest.mark.parametrize("text", ["{}", matrix(), "{times: {lease: 4}}", "{isolation: keep}"])
def test_what_may_be_said(section, text):
    said = [message for _, _, message in warnings(section(text))]
    assert len(said) == 2 and all("a compute node without a bmc" in message for message in said)


def test_the_least_lease_follows_the_networks(section):
    file = section("{times: {lease: 4}}")
    assert load(file).cluster.compute_ha
    more = file.read_text().replace("cidr: 10.102.0.0/24}", "cidr: 10.102.0.0/24}\n  tenant: "
                                    "{cidr: 10.103.0.0/24}")  # fmt: skip
    file.write_text(more)
    assert any("4 s < 5 s" in message for _, _, message in violations(file))


def test_on_one_network_a_lease_outlasts_the_agent(section):
    file = section("{times: {lease: 5}}")
    text = file.read_text().replace("  storage: {cidr: 10.102.0.0/24}\n", "")
    file.write_text(re.sub(r", storage: [0-9.]+", "", text))
    ((_, key, message),) = violations(file)
    assert (key, message[:9]) == (f"{TIMES}.lease", "5 s < 6 s")
    assert "there is only one network" in message


@pytest.mark.parametrize(
    ("text", "key", "message"),
    [
        ("{watchdog: none}", "compute_ha.watchdog", "without a watchdog, only the BMC can prove"),
        ("{max_percent: 20}", "compute_ha.max_percent", "one of 3 is 33 % of all"),
    ],
)
def test_warnings(section, text, key, message):
    found = {name: said for _, name, said in warnings(section(text))}
    assert message in found[key]


def test_a_forgotten_role_is_a_caution(write):
    ((line, key, message),) = warnings(write(f"{GOOD}compute_ha: {{}}\n"))
    assert (line, key) == (LAST, "compute_ha")
    assert "no node has the compute role" in message


def test_without_it_a_cluster_is_as_before(write, section):
    plain, kept = load(write(GOOD)).cluster, load(section("{}")).cluster
    assert "compute_ha" not in json.loads(plain.model_dump_json())
    assert plain.digest() != kept.model_copy(update={"nodes": plain.nodes}).digest()
    assert Cluster.model_validate_json(kept.model_dump_json(by_alias=True)) == kept
