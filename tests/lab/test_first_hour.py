"""A newcomer names three bare hosts, answers one question, and uses a service."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
import urllib.request
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from bob.provision.node_files import ha_gate
from bob.sandbox.equipment import ADMIN, Equipment
from bob.waiting import Deadline
from inventory import load
from tests.lab.harness import LONG, Factory, Lab, await_true

pytestmark = pytest.mark.install

FREE = "Unused IP addresses for the VIP and VMs"
BUILD = 'Build cluster "c1"?'
REFUSED = 3


@dataclass(frozen=True)
class Newcomer(Lab):
    """Somebody at a terminal, in an empty folder."""

    home: Path
    user: str = "root"

    @property
    def words(self) -> list[str]:
        """The command that names the hosts."""
        hosts = [f"{self.user}@{node.addresses['mgmt']}" for node in self.sandbox.nodes]
        return self.command("init", *hosts, "--key", str(self.sandbox.layout.ssh_key))

    def talk(self, answers: Sequence[tuple[str, str]]) -> tuple[int, str]:
        """Run the command and answer its questions in this order. Its code and its words."""
        ours, theirs = pty.openpty()
        process = subprocess.Popen(
            self.words, cwd=self.home, env=self.environment | {"TERM": "dumb"},
            stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True,
        )  # fmt: skip
        os.close(theirs)
        said, left, deadline = "", list(answers), Deadline(LONG)
        try:
            while not deadline.passed():
                if not select.select([ours], [], [], 1)[0]:
                    continue
                try:
                    said += os.read(ours, 65536).decode(errors="replace")
                except OSError:  # the other end is closed
                    break
                if left and re.search(rf"{re.escape(left[0][0])}[^\n]*\]: ?$", said):
                    os.write(ours, f"{left.pop(0)[1]}\n".encode())
            assert not left, said
            return process.wait(deadline.left()), said.replace("\r\n", "\n")
        finally:
            process.kill()
            os.close(ours)


@pytest.fixture(scope="module")
def newcomer(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Newcomer:
    home = tmp_path_factory.mktemp("newcomer")
    found = Newcomer(sandbox_factory("first", 3), home / "state", home)
    for node in found.sandbox.nodes[1:]:  # their NICs have another address, before their own
        own = node.addresses["mgmt"]
        change = f"ip address add {own}9/24 dev eth0; ip address del {own}/24 dev eth0; "
        found.run(node.name, ["sh", "-c", f"{change} ip address add {own}/24 dev eth0"])
    return found


def test_from_bare_hosts_to_a_service(newcomer: Newcomer) -> None:
    first = newcomer.sandbox.node("n1").addresses["mgmt"]
    network = first.rpartition(".")[0]
    code, said = newcomer.talk(
        [(FREE, "everything"), (FREE, f"{network}.5-{network}.20"), (FREE, ""), (BUILD, "y")]
    )
    assert code == 0, said
    assert re.search(r"n1 +\d+ +\d+ GiB .* watchdog", said), said
    assert "'everything' is not a range" in said
    assert f"{first} is n1" in said
    assert "c1 is healthy: 3 hosts, any one may fail" in said

    file = newcomer.home / "cluster.yaml"
    cluster, text = load(file).cluster, file.read_text()
    assert [node.name for node in cluster.nodes] == ["n1", "n2", "n3"]
    assert list(cluster.networks) == ["mgmt", "storage", "tenant"]
    assert cluster.free_addresses

    code, said = newcomer.talk([])  # once more: nothing is asked
    assert code == 0, said
    assert "nothing to do" in said
    assert file.read_text() == text

    done = newcomer.bob("deploy", "demo", "keepalived", "--yes")
    places = re.findall(r"(n\d) \((10[.0-9]+)", done.stdout + done.stderr)
    own = {node.name: node.addresses["mgmt"] for node in newcomer.sandbox.nodes}
    assert len(places) == 6
    assert set(places) <= set(own.items())
    url = f"http://{cluster.free_addresses.first}:8080/demo/"

    def answer() -> bytes:
        try:
            with urllib.request.urlopen(url, timeout=5) as reply:
                return bytes(reply.read())
        except OSError:
            return b""

    assert await_true(answer, what=url, deadline=LONG)


# A unit behind the gate of nova-compute: with the gate closed, systemd must not restart it either.
GATED = """
cd /run/systemd/system && mkdir -p gated.service.d
printf '[Service]\\nExecStart=/bin/sleep 999\\nRestart=always\\nRestartSec=1\\n' >gated.service
cat >gated.service.d/gate.conf <<'END'
{gate}
END
sed -i s,/run/bob/computeha/open,/run/gated, gated.service.d/gate.conf
touch /run/gated && systemctl daemon-reload && systemctl start gated && systemctl is-active gated
rm /run/gated && systemctl kill --signal=KILL gated && sleep 4
systemctl is-active gated || true
"""


@pytest.mark.full
def test_hosts_as_hosters_deliver_them(
    sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Debian 13's own minimum without docker and Python, a firewall, and sudo in place of root."""
    home = tmp_path_factory.mktemp("hoster")
    like = Equipment(bare=True, debian="trixie", firewall=True, resolved=True, sudo=True)
    found = Newcomer(sandbox_factory("hoster", 3, like), home / "state", home, ADMIN)
    code, said = found.talk([])
    assert code == REFUSED, said
    assert "nothing was changed" in said
    said = " ".join(said.split())
    cures = re.findall(
        r"n(\d): accepts no connections .*? on n\1: (nft insert rule .*? accept)", said
    )
    assert len(cures) == 3, said
    for number, cure in cures:
        found.on(f"n{number}", cure)

    code, said = found.talk([(FREE, ""), (BUILD, "y")])
    assert code == 0, said
    assert "c1 is healthy: 3 hosts, any one may fail" in said
    found.bob("deploy", "demo", "--yes")
    assert found.on("n1", GATED.format(gate=ha_gate(closed=True))).split() == ["active", "inactive"]
