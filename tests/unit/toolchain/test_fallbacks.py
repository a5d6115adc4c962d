"""Without the vendor's archive: Nomad from conda-forge, and an old Consul for sandboxes only."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import pytest

from bob.errors import Permanent
from bob.toolchain import ensure, sandbox_versions, status
from bob.toolchain.options import ToolOptions
from bob.toolchain.resolve import find_all, wanted_tools
from bob.toolchain.sources import conda
from bob.toolchain.tools import SANDBOX_CONSUL, TOOLS, architecture
from tests.unit.toolchain.vendor_site import program

NOMAD = program("nomad", "1.11.3")
FALLBACK = {"consul": SANDBOX_CONSUL}
CLIENT = """#!/bin/sh
echo "$@" > {directory}/arguments
while [ "$1" != --prefix ]; do shift; done
/bin/mkdir -p "$2/bin" && /bin/cp {directory}/nomad "$2/bin/"
"""


@pytest.fixture
def programs(home, tmp_path, monkeypatch):
    """The only directory on PATH. The pin is that of the `nomad` in it."""
    directory = tmp_path / "bin"
    directory.mkdir()
    monkeypatch.setenv("PATH", str(directory))
    (directory / "nomad").write_bytes(NOMAD)
    pin = {"sha256": hashlib.sha256(NOMAD).hexdigest(), "architecture": architecture()}
    spec = TOOLS["nomad"]
    monkeypatch.setitem(TOOLS, "nomad", replace(spec, conda=replace(spec.conda, **pin)))
    return directory


def install(directory, client):
    (directory / client).write_text(CLIENT.format(directory=directory))
    (directory / client).chmod(0o755)


@pytest.mark.parametrize("client", conda.CLIENTS)
def test_nomad_comes_from_conda_forge_alone(programs, site, client):
    install(programs, client)
    tool = ensure(["nomad"], mirror=site.address).nomad
    assert (tool.source, tool.path.read_bytes()) == ("conda", NOMAD)
    assert "--override-channels --channel conda-forge" in (programs / "arguments").read_text()
    assert status()["nomad"] == tool


def test_another_binary_than_the_pinned_one_is_not_installed(programs, site):
    install(programs, "mamba")
    (programs / "nomad").write_bytes(NOMAD + b"# changed")
    with pytest.raises(Permanent, match="was not installed: its binary has the SHA-256"):
        ensure(["nomad"], mirror=site.address)
    assert status()["nomad"] is None


def test_a_missing_conda_client_is_named(programs, site):
    with pytest.raises(Permanent, match="none of micromamba, mamba, conda is on PATH"):
        ensure(["nomad"], mirror=site.address)


def test_real_hosts_never_get_the_old_consul_silently(programs, site, fake_build, run):
    find_all(wanted_tools(["consul"], FALLBACK, None), [], [fake_build], run)
    with pytest.raises(Permanent, match=r"no source has consul 1\.22\.3") as caught:
        ensure(["consul"], mirror=site.address)
    assert "--path" in caught.value.cure
    assert "--mirror" in caught.value.cure
    assert ensure(["consul"], versions=FALLBACK).consul.version == SANDBOX_CONSUL


def test_a_sandbox_prefers_the_vendors_consul(programs, site):
    assert sandbox_versions(site.address) == FALLBACK
    site.publish("consul")
    assert sandbox_versions(site.address) == {}


def test_a_sandbox_keeps_a_version_or_binary_that_was_chosen(programs, site, own_binaries):
    for chosen in (ToolOptions(path=own_binaries), ToolOptions({"consul": "1.21.5"})):
        options = replace(chosen, mirror=site.address)
        assert options.for_sandbox() == options
    assert ToolOptions(mirror=site.address).for_sandbox().versions == FALLBACK
