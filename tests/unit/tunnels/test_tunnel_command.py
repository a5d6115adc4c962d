"""`bob tunnel` finds the manager's end: a folder of this host, or a cluster managed from here."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from bob.__main__ import run
from bob.clients.consul import Acl
from bob.commands import _operation
from bob.operations.record import Request
from bob.services.configuration.store import reveal
from bob.services.operations.configure import Configure
from bob.tunnels.manager import SERVICE
from bob.tunnels.manager_host import key_pair, seed
from tests.unit.services.service_world import World, managed_here
from tunnel import kept
from tunnel.clusters import Settings
from tunnel.configs import HOST_KEY
from tunnel.invitation import KEY_BYTES, key_file, public_line, read

PAIR = key_pair(b"k" * KEY_BYTES)
ALONE = Settings("m.example.net", 2200, "c.example.net", 80)


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where a manager's end would be on this host; no cluster is known."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path / "state"))
    monkeypatch.delenv("BOB_CLUSTER", raising=False)
    monkeypatch.setenv("BOB_TUNNEL", str(tmp_path / "end"))
    return tmp_path / "end"


@pytest.fixture
def world(here: Path, monkeypatch: pytest.MonkeyPatch) -> World:
    made = managed_here(World(), here.parent / "state", monkeypatch)
    rights = SimpleNamespace(ensure_policy=lambda _: None, ensure_token=lambda _: None)
    made.consul.acl = cast(Acl, rights)
    return made


def serve(folder: Path) -> None:
    """What `bob tunnel serve` leaves there."""
    folder.mkdir()
    (folder / kept.SETTINGS).write_text(json.dumps(asdict(ALONE)))
    (folder / HOST_KEY).write_text(key_file(PAIR))
    (folder / f"{HOST_KEY}.pub").write_text(public_line(PAIR[KEY_BYTES:]))
    with kept.changing(folder):
        pass


def said(capsys: pytest.CaptureFixture[str], *words: str, code: int = 0) -> str:
    capsys.readouterr()
    assert run(["tunnel", *words]) == code
    shown = capsys.readouterr()
    return shown.err if code else shown.out


def manage(world: World) -> None:
    """The cluster is a manager's end."""
    values = {"address": "m.example.net"}
    world.carry_out(Configure(world.catalogue), Request("configure", SERVICE, {"values": values}))
    for name in ("keepalived", SERVICE):
        world.deploy(name, name)


def test_where_a_cluster_is_managed_it_invites_like_one_of_its_hosts(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    manage(world)
    invitation = read(said(capsys, "invite", "prod"))
    assert (invitation.address, invitation.port) == ("m.example.net", 2222)
    assert (invitation.user, invitation.forward) == ("bob-tunnel", 15001)
    secret = reveal(world.nomad.variables, world.catalogue.service(SERVICE), HOST_KEY)
    assert invitation.host_key == key_pair(seed(secret))[KEY_BYTES:]
    view = json.loads(said(capsys, "status", "-o", "json"))
    assert view["address"] == "m.example.net:2222"
    (row,) = view["clusters"]
    assert (row["name"], row["public"]) == ("prod", "http://prod.m.example.net")
    assert "is not a valid name" in said(capsys, "invite", "No Name", code=2)
    said(capsys, "remove", "prod", "--yes")
    assert "there is no cluster prod" in said(capsys, "remove", "prod", "--yes", code=2)
    assert json.loads(said(capsys, "status", "-o", "json"))["clusters"] == []


def test_a_host_that_serves_alone_is_meant_unless_a_cluster_is_named(
    world: World, here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manage(world)
    serve(here)
    assert read(said(capsys, "invite", "one")).port == ALONE.port
    assert read(said(capsys, "invite", "two", "--cluster", world.cluster.name)).port == 2222
    assert set(kept.clusters(here)) == {"one"}


def test_without_a_managers_end_it_says_how_to_get_one(
    here: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for words in (("invite", "prod"), ("remove", "prod", "--yes"), ("status",)):
        told = said(capsys, *words, code=2)
        assert "no cluster is known on this workstation" in told
        assert "bob tunnel serve" in told and "bob deploy tunnel-end" in told
    managed_here(World(), here.parent / "state", monkeypatch)
    assert "has no tunnel-end service" in said(capsys, "invite", "prod", code=2)
    assert "This cluster has no manager" in said(capsys, "status")


def test_a_cluster_takes_the_place_of_a_manager_on_one_host(
    world: World, here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clusters know it by its address, port and host key, and it knows them by their keys."""

    idents = iter(("set", "set-again"))

    def follow(_: object, request: Request) -> None:
        world.carry_out(Configure(world.catalogue), request, next(idents))

    monkeypatch.setattr(_operation, "follow", follow)
    serve(here)
    before = read(said(capsys, "invite", "prod"))
    former = here.rename(here.parent / "former")
    for _ in range(2):  # it may be interrupted, and typed again
        assert "bob deploy tunnel-end" in said(capsys, "import", str(former), "--yes")
    world.deploy("keepalived", "first")
    world.deploy(SERVICE, "then")
    after = read(said(capsys, "invite", "prod"))
    assert replace(after, user=before.user, login=before.login) == before
    told = said(capsys, "import", str(former), "--yes", code=2)
    assert "bob undeploy tunnel-end" in told
    assert "is not a manager's state directory" in said(capsys, "import", "/nix", "--yes", code=2)
