"""The user's SSH key for new VMs."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from bob.cloud.defaults import Size
from bob.vms import guest_ssh, machines
from bob.vms.ssh_key import own_key


def test_somebody_without_a_key_gets_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    notes: list[str] = []
    key = own_key(None, tmp_path, notes.append)
    assert key.file == tmp_path / ".ssh/id_ed25519"
    assert notes == [f"generating an SSH key: {key.file}"]
    assert own_key(None, tmp_path, notes.append) == key
    assert len(notes) == 1


def test_a_key_with_a_passphrase_is_known_to_be_locked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    file = tmp_path / "mine"
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "hidden", "-f", file], check=True)
    for given in (file, file.with_suffix(".pub")):
        key = own_key(given, tmp_path, print)
        assert (key.file, key.obstacle) == (file, "your key needs its passphrase")
    machine = machines.Machine(
        "1", "vm1", "runs", "n1", "10.0.0.201", Size(1, 1, 1), "Debian 13", "debian", ""
    )
    assert guest_ssh.ssh_line(machine, key) == f"ssh -i {file} debian@10.0.0.201"
