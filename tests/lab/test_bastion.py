"""An operator without any route to the hosts builds and uses a cluster through a jump host."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest

from bob import paths
from inventory import load
from tests.bastion import make_key, sshd
from tests.lab.harness import LONG, Factory, Lab

pytestmark = [pytest.mark.install, pytest.mark.full]


def test_a_cluster_behind_a_jump_host(sandbox_factory: Factory, tmp_path: Path) -> None:
    lab = Lab(sandbox_factory("bastion", 1), tmp_path / "state")
    key = make_key(tmp_path / "gate-key")
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/config").write_text(
        f"Host gate\n  IdentityFile {key}\n  ProxyCommand {sshd(tmp_path / 'gate', key)}\n"
        f"Host rack1\n  HostName {lab.sandbox.nodes[0].addresses['mgmt']}\n  ProxyJump gate\n"
        f"  IdentityFile {lab.sandbox.layout.ssh_key}\n"
    )
    environment = lab.environment | {"HOME": str(tmp_path), "BOB_CACHE": str(paths.cache_dir())}

    def bob(*words: str) -> str:
        done = subprocess.run(
            ["unshare", "--net", *lab.command(*words)], cwd=tmp_path, env=environment,
            capture_output=True, text=True, timeout=2 * LONG, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    bob("init", "rack1", "--yes")
    assert load(tmp_path / "cluster.yaml").cluster.ssh.proxy_jump == "gate"
    bob("deploy", "demo", "--yes")
    assert "demo" in {each["name"] for each in json.loads(bob("status", "-o", "json"))["services"]}

    # The bastion is replaced, after the robot has changed the cluster.
    for file in (tmp_path / ".ssh/config", tmp_path / "cluster.yaml"):
        file.write_text(re.sub(r"(Host|ProxyJump|proxy_jump:) gate", r"\1 new", file.read_text()))
    bob("init", "-f", "cluster.yaml", "--yes")
    bob("status")
    bob("reset", "--name", load(tmp_path / "cluster.yaml").cluster.name)
