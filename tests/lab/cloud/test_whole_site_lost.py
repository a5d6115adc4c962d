"""All hosts are reinstalled, and their data disks left alone: docs/trouble.md, step by step."""

from __future__ import annotations

import pytest

from bob.sandbox import lifecycle
from tests.lab import ssh_guest
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import inside, run
from tests.lab.harness import LONG, await_true, power

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(4 * BUILD_SECONDS),
]
ACCEPTED = ("--accept", "data-loss", "--yes")


def test_the_same_vm_boots_from_the_old_disks(cloud, key, tmp_path):
    lab, sandbox = cloud.lab, cloud.lab.sandbox
    ssh_guest.add(cloud, tmp_path)
    cloud.bob("launch", "survivor", "--key", key, *ssh_guest.SIZE)
    backup, secret, dumps = tmp_path / "backup", tmp_path / "secret", tmp_path / "dumps"
    secret.write_text("correct horse battery staple")
    secret.chmod(0o600)
    dumps.mkdir()
    cloud.bob("db", "backup", "--to", str(dumps), "--yes")
    cloud.bob("backup", str(backup), "--passphrase-file", str(secret))
    inside(cloud, "survivor", "echo kept >note && sync")

    power(sandbox, [node.name for node in sandbox.nodes], "off")
    for node in sandbox.nodes:
        lifecycle.reinstall(sandbox, node, print)
    state = lab.state / "clusters" / sandbox.name
    (state / "known_hosts").unlink(missing_ok=True)
    inventory = tmp_path / "cluster.yaml"
    inventory.write_bytes((state / "inventory.json").read_bytes())
    grown = ("--accept", "inventory-change")  # a reused cloud may have changed since its init
    lab.bob("init", "-f", str(inventory), *grown, "--yes", seconds=BUILD_SECONDS)
    told = cloud.bob("restore", str(backup), "--passphrase-file", str(secret), *ACCEPTED)
    assert "bob storage recover" in " ".join(told.split())
    cloud.bob("storage", "recover", "--yes")
    (dump,) = dumps.iterdir()
    cloud.bob("db", "restore", str(dump), *ACCEPTED, seconds=BUILD_SECONDS)

    await_true(
        lambda: run(cloud, "vm", "ssh", "survivor", "--", "cat note").stdout == "kept\n",
        what="it answers with its disk", deadline=3 * LONG, interval=5.0,
    )  # fmt: skip
    lab.sound(deadline=3 * LONG)
    cloud.bob("vm", "rm", "survivor", "--yes")
