"""An operator's commands on VMs share the web console's locks and audit log."""

from contextlib import nullcontext

import pytest

from bob.actions import audit, direct
from bob.commands import _cloud
from bob.errors import Permanent
from bob.keys import ACTIVE, AUDIT
from bob.operations.record import requester
from bob.vms import actions
from tests.unit.cloud.speaking import said


@pytest.fixture
def consul(cloud, capsys):
    said(capsys, "launch", "web")
    return _cloud.load_context(None).consul()


def test_a_command_holds_the_lock_and_is_recorded(cloud, consul, capsys, monkeypatch):
    (ident,), held = cloud.there["servers"], []
    monkeypatch.setattr(
        actions, "restart", lambda _, vm, hard: held.extend(consul.kv.keys(ACTIVE)) or vm
    )
    said(capsys, "vm", "restart", "web", "--hard")
    assert (held, consul.kv.keys(ACTIVE)) == ([f"{ACTIVE}vm/{ident}"], ())
    launch, restart = audit.read_all(consul)
    assert (launch.title, restart.title) == ("Launch web", "Restart: web")
    assert (restart.user, restart.command, restart.vm) == (
        requester(),
        "bob vm restart web --hard",
        ident,
    )


def test_a_locked_vm_is_left_alone_until_it_is_free(cloud, consul, capsys, monkeypatch):
    (ident,) = cloud.there["servers"]
    consul.kv.put(f"{ACTIVE}vm/{ident}", "01ABC")
    with monkeypatch.context() as patch:
        patch.setattr(direct, "WAIT_SECONDS", 0)
        assert "bob op watch 01ABC" in said(capsys, "vm", "rm", "web", "--yes", code=5)
    assert (list(cloud.there["servers"]), len(audit.read_all(consul))) == ([ident], 1)
    monkeypatch.setattr(direct, "sleep", lambda _: consul.kv.delete(f"{ACTIVE}vm/{ident}"))
    assert "web deleted" in said(capsys, "vm", "rm", "web", "--yes")


def test_a_failure_is_recorded_without_secrets(consul, capsys, monkeypatch):
    def fail(*_):
        raise Permanent("10.0.0.11 rejected hunter2")

    monkeypatch.setattr(actions, "set_password", fail)
    monkeypatch.setattr("bob.commands._vm_access.ask_secret", lambda _: "hunter2")
    said(capsys, "vm", "password", "web", code=1)
    assert audit.read_all(consul)[-1].error
    assert not any(b"hunter2" in each.value for each in consul.kv.list(AUDIT))
    assert consul.kv.keys(ACTIVE) == ()


def test_a_name_that_is_being_launched_counts_as_taken(consul, capsys):
    consul.kv.put(f"{ACTIVE}new-vm/admin/vm1", "01ABC")
    assert "already exists" in said(capsys, "launch", "vm1", code=2)
    assert "vm2 is running" in said(capsys, "launch")


@pytest.mark.parametrize(
    ("line", "work"),
    [
        ("start web", "actions.start"),
        ("stop web", "actions.stop"),
        ("resize web --memory 4GB", "actions.resize"),
        ("move web n2 --cold", "actions.move"),
        ("snapshot web daily", "snapshots.take"),
        ("clone web copy", "cloning.clone"),
        ("disk add web 5GB", "volumes.add"),
        ("disk grow web root 50GB", "volumes.grow"),
    ],
)
def test_the_record_has_the_command_as_it_was_typed(consul, capsys, monkeypatch, line, work):
    def stop(*_, **__):
        raise Permanent(f"under {len(consul.kv.keys(ACTIVE))} lock")

    monkeypatch.setattr(f"bob.vms.{work}", stop)
    monkeypatch.setattr("bob.vms.volumes.find", lambda *_: None)
    monkeypatch.setattr("bob.vms.cloning.key_of", lambda *_: None)
    monkeypatch.setattr("bob.vms.session.in_project", lambda cloud, _: nullcontext(cloud))
    assert "under 1 lock" in said(capsys, "vm", *line.split(), code=1)
    assert audit.read_all(consul)[-1].command == f"bob vm {line}"
