"""One mistake gives one error, which names it."""

from importlib.resources import files

import pytest

from inventory import load
from inventory.names import InventoryError

EXAMPLE = (files("inventory") / "example.yaml").read_text()


def errors(tmp_path, text):
    file = tmp_path / "cluster.yaml"
    file.write_text(text)
    with pytest.raises(InventoryError) as refused:
        load(file)
    return refused.value.violations


@pytest.mark.parametrize(
    ("right", "wrong", "message"),
    [
        ("{mgmt: 10.101.0.11", "{mgmt:10.101.0.11", 'space after the colon; write "mgmt: …"'),
        ("storage: 10.102.0.12", "storage:10.102.0.12", 'space after the colon; write "storage'),
        ("{cidr: 10.101", "{cidr:10.101", "space after the colon"),
        ("mgmt: {cidr", "mgmt:{cidr", "space after the colon"),
        ("cluster: c1", "cluster:c1", "space after the colon"),
        ("zone: rack-b", "zone:rack-b", "space after the colon"),
        ("- name: n2", "- name:n2", "space after the colon"),
        ("- name: n2", "-name: n2", "space after the dash"),
        ("zone: rack-b", "zone = rack-b", 'instead of "="'),
        ("{mgmt: 10.101.0.11", "{mgmt=10.101.0.11", 'instead of "="'),
        ("zone: rack-b", "zone rack-b", "missing colon"),
        ("networks:", "networks", "missing colon"),
        ("10.101.0.12, storage", "10.101.0.12 storage", 'missing comma before "storage"'),
        ("10.101.0.12, storage", "10.101.0.12; storage", 'missing comma before "storage"'),
        ("addresses: {mgmt: 10.101.0.12", "adresses: {mgmt: 10.101.0.12",
            "did you mean addresses?"),
        ("{mgmt: 10.101.0.12", "{mgnt: 10.101.0.12", "did you mean mgmt?"),
        ("storage: {cidr", "storgae: {cidr", "did you mean storage?"),
        ("{cidr: 10.101", "{cdir: 10.101", "did you mean cidr?"),
        ("\nnodes:", "\nNodes:", "did you mean nodes?"),
        ("password_env: BMC_PASSWORD ", "pasword_env: BMC_PASSWORD ", "did you mean password_env?"),
        ("10.101.0.12,", "10.101.0.1222,", "is not an IPv4 address"),
        ("cidr: 10.102.0.0/24", "cidr: 10.102.0.0", "has no prefix length"),
        ("cidr: 10.102.0.0/24", "cidr: 10.120.0.0/24", "none of the nodes' addresses"),
        ("    zone: rack-b", "   zone: rack-b", "indent"),
        ("    zone: rack-b", "     zone: rack-b", "indent"),
        ("tenant: 10.103.0.12}", "tenant: 10.103.0.12", "is not closed"),
    ],
)  # fmt: skip
def test_one_mistake_is_one_error_on_its_line(tmp_path, right, wrong, message):
    line = EXAMPLE[: EXAMPLE.index(right)].count("\n") + 1 + right.count("\n")
    found = errors(tmp_path, EXAMPLE.replace(right, wrong, 1))
    assert [(each.line, message in each.message) for each in found] == [(line, True)], found


def test_other_errors_are_still_reported(tmp_path):
    text = EXAMPLE.replace("{mgmt: 10.101.0.11", "{mgmt:10.101.0.11").replace("port: 22", "port: 0")
    assert len(errors(tmp_path, text)) == 2


def test_values_that_resemble_these_mistakes_are_left_alone(tmp_path):
    text = EXAMPLE.replace("port: 22", "port: 0\n  proxy_command: 'nc {user:x, port=1}' # {zone:a}")
    text = text.replace("roles: [compute]", "roles:\n      - storage", 1)
    assert [each.key for each in errors(tmp_path, text)] == ["ssh.port"]
