"""Virtual machines run on while their cluster gets compute HA, is looked after, and loses it.

Whoever manages this badly kills all of them: a host that cannot renew its lease does so by itself.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from bob.sandbox import cluster_file
from tests.lab.harness import Lab, await_true
from tests.lab.upkeep_site import DEADLINE, NODES, await_rest

pytestmark = [pytest.mark.computeha, pytest.mark.alone, pytest.mark.full]

GUARD = 6
START = """
cp /bin/sleep /usr/local/bin/qemu-system-x86_64
printf '[Service]\\nExecStart=/bin/sleep infinity\\n' >/etc/systemd/system/nova-compute.service
systemctl daemon-reload
systemctl start nova-compute
systemd-run -q --unit=guest /usr/local/bin/qemu-system-x86_64 infinity
"""
LEFT = "ls -d /etc/bob/computeha /var/lib/bob/computeha /run/bob/computeha /etc/systemd/system/*.d"


def guests(lab: Lab) -> list[str]:
    """The processes of the VM and of nova-compute on each host."""
    return [lab.on(node, "systemctl show -P MainPID guest nova-compute") for node in NODES]


def left(lab: Lab) -> list[list[str]]:
    """Each host's directories of compute HA, and all drop-in directories."""
    return [lab.on(node, LEFT, check=False).split() for node in NODES]


def is_open(lab: Lab, node: str) -> bool:
    """The daemon guards the host, and lets nova-compute run."""
    return "watchdog armed" in lab.on(node, "systemctl show -P StatusText computeha")


def test_vms_run_on_whatever_is_done_to_the_cluster(three: Lab, tmp_path: Path) -> None:
    for node in NODES:
        three.on(node, START)
    running, plain, before = guests(three), three.inventory.read_text(), left(three)
    assert "computeha" not in str(before)
    assert all("0" not in pids.split() for pids in running)
    apply = ("apply", "-f", str(three.inventory), "--yes")

    cluster_file.ask_for_compute_ha(three.sandbox.layout)
    three.bob(*apply)
    for node in NODES:
        await_true(
            lambda node=node: is_open(three, node), what=node, deadline=DEADLINE, interval=0.5
        )
    assert guests(three) == running

    secret, file = tmp_path / "passphrase", str(tmp_path / "c.backup")
    secret.write_text("correct horse battery\n")
    with_secret = (file, "--passphrase-file", str(secret))
    three.bob("backup", *with_secret)
    await_rest(three)
    three.bob("rotate", "tokens", "--yes")
    assert guests(three) == running
    three.bob("restore", *with_secret, "--yes", "--accept", "data-loss")
    await_rest(three)
    assert guests(three) == running
    refused = three.bob("remove-node", "n3", "--yes", "--accept", "quorum-loss", code=GUARD)
    assert "--accept virtual-machines" in refused.stderr

    three.inventory.write_text(plain)
    three.bob(*apply)
    assert guests(three) == running
    assert left(three) == before
