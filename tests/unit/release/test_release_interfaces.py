"""The JSON API of 0.3.0, and the module paths that are stored outside the code, keep working."""

import json
from importlib import import_module
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from bob.toolchain.bundle.content import own_files
from bob.web import app

RELEASED = json.loads((Path(__file__).parents[2] / "data/release/openapi.json").read_text())
STORED_MODULES = {
    "bob.agent": "the launcher",
    "bob.cloud": "an SSH command of older workstations",
    "bob.images": "a Nomad job",
    "bob.power": "operators' UPS configuration",
    "bob.tunnels": "a Nomad job",
    "bob.verify": "an SSH command of older workstations",
    "bob.web": "a unit",
    "computeha": "a unit",
    "galera_bootstrap.node": "a Nomad job",
    "healthcheck": "a unit",
    "tunnel.manager": "a unit",
    "tunnel.node": "a Nomad job",
}
MOVED_NAMES = (
    "bob.backups.decide:parse_time",
    "bob.clients.consul.kv:Session",
    "bob.clients.consul.kv:Txn",
    "bob.cloud.defaults:Cloud",
    "bob.cloud.defaults:memory",
    "bob.cloud.launch:LaunchRequest",
    "bob.commands.init:duration",
    "bob.commands.upgrade:staged",
    "bob.console:size",
    "bob.projects.api:Client",
    "bob.state.pause:parse_until",
    "bob.support.journals:parse_since",
    "bob.web.rendering:size",
    "computeha.evacuation.nova:Entrance",
    "computeha.evacuation.nova:Login",
)
MOVED_TO_VMS = "apart first_use guest_ssh launch machines nics public_keys sizes ssh_key"


def breaks(before, now, *, sent=False, place=""):
    """Yield what a client of `before` would miss, or would now have to send."""
    if isinstance(before, dict) and isinstance(now, dict):
        for key, old in before.items():
            if not (sent and key == "required"):
                inside = sent or key in ("requestBody", "parameters")
                yield from breaks(old, now.get(key), sent=inside, place=f"{place}.{key}")
        if sent and required(now) - required(before):
            yield f"{place}: more is required"
    elif isinstance(before, list) and isinstance(now, list):
        for old in before:
            tried = ([*breaks(old, new, sent=sent, place=place)] for new in now)
            yield from min(tried, key=len, default=[f"{place} is empty"])
    elif before != now:
        yield f"{place}: {now!r} instead of {before!r}"


def required(part):
    names = part.get("required") or ()
    return {""} if names is True else set(names)


def inlined(part, schemas):
    if isinstance(part, dict) and "$ref" in part:
        name = part["$ref"].rpartition("/")[2]
        return inlined(schemas[name], schemas | {name: {}})
    if isinstance(part, dict):
        return {key: inlined(value, schemas) for key, value in part.items()}
    return [inlined(each, schemas) for each in part] if isinstance(part, list) else part


def test_the_api_has_every_route_parameter_and_field(monkeypatch):
    for name in ("State", "Logins"):
        monkeypatch.setattr(app, name, MagicMock())
    both = RELEASED, app.create(MagicMock()).openapi()
    before, now = (inlined(each["paths"], each["components"]["schemas"]) for each in both)
    assert list(breaks(before, now)) == []


def test_the_comparison_allows_additions_only():
    old = {"properties": {"a": {"type": "string"}}, "required": ["a"]}
    more = {"properties": {**old["properties"], "b": {}}, "required": ["a", "b"]}
    assert not list(breaks(old, more))
    assert list(breaks(more, old))
    assert list(breaks({"requestBody": old}, {"requestBody": more}))


def test_stored_module_paths_can_be_run_on_a_host():
    shipped = {entry.place: entry.source for entry in own_files()}
    for module, holder in STORED_MODULES.items():
        path = module.replace(".", "/")
        source = shipped.get(f"{path}/__main__.py") or shipped.get(f"{path}.py")
        assert source and "__main__" in source.name + source.read_text(), f"{holder} runs {module}"


@pytest.mark.parametrize("path", MOVED_NAMES)
def test_a_moved_name_is_importable_from_its_old_place(path):
    module, name = path.split(":")
    assert callable(getattr(import_module(module), name))


@pytest.mark.parametrize("name", MOVED_TO_VMS.split())
def test_a_moved_module_is_the_same_under_both_names(name):
    assert import_module(f"bob.cloud.{name}") is import_module(f"bob.vms.{name}")
