"""A restore to hosts that were not reinstalled works from a machine without SSH."""

from types import SimpleNamespace

from bob.clients import ssh
from bob.commands import _reinstall
from bob.errors import UsageError
from bob.services.catalogue import own_catalogue


def test_without_ssh_it_warns_and_goes_on(monkeypatch, capsys, tmp_path):
    def refuse(*_):
        raise UsageError("there is no key")

    monkeypatch.setattr(ssh, "make_fleet", refuse)
    context = SimpleNamespace(inventory=lambda: None, folder=tmp_path)
    assert not _reinstall._install(context, own_catalogue(), ("haproxy",), print)
    assert "there is no key" in capsys.readouterr().err
