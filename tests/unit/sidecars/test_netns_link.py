"""A replica without a link is no standby."""

import os

import pytest

from sidecars.netns import namespace
from sidecars.netns.vrrp import Vrrp


@pytest.mark.parametrize(("carrier", "role"), [("1", "backup"), ("0", ""), (None, "")])
def test_the_role_needs_a_link(tmp_path, monkeypatch, carrier, role):
    for name in ("HOME", "NICS"):
        monkeypatch.setattr(namespace, name, tmp_path)
    (directory := tmp_path / "bns1").mkdir()
    (directory / "vrrp.pid").write_text(str(os.getpid()))
    if carrier:
        (directory / "carrier").write_text(f"{carrier}\n")
    assert Vrrp(namespace.Namespace("bns1")).role("203.0.113.9") == role
