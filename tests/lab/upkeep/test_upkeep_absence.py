"""Hosts that were off until their certificates had ended: all of them, or one."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from bob.clients.ssh import Host
from bob.paths import write_private
from bob.provision import install
from bob.provision.certificates import (
    NodeCertificates,
    consul_request,
    issue,
    load_or_create_authorities,
    nomad_request,
)
from bob.provision.node_files import certificate_files
from bob.sandbox import readiness
from bob.state.operator_context import kept_inventory
from tests.lab.harness import DEGRADED, LONG, Lab, await_true, login, power
from tests.lab.upkeep_site import DEADLINE, NODES, await_rest

pytestmark = [pytest.mark.keys, pytest.mark.full]

LONG_AGO = datetime.now(UTC) - timedelta(days=800)
BACK = "bob init -f cluster.yaml"


def let_end(lab: Lab, node: str) -> None:
    """The certificates of a host are those of years ago, and so are the operator's copies."""
    cluster, pki = kept_inventory(lab.folder), lab.folder / "pki"
    assert cluster
    authorities = load_or_create_authorities(pki, cluster.name, LONG_AGO)
    known = cluster.node(node)
    issued = NodeCertificates(
        {
            net: issue(
                authorities.consul, consul_request(cluster, known, net, server=True), LONG_AGO
            )
            for net in cluster.network_names()
        },
        issue(authorities.nomad, nomad_request(known, server=True), LONG_AGO),
    )
    host = Host(login(lab.sandbox, node))
    install.send_files(host, certificate_files(cluster, issued))
    host.close()
    own = {"nomad": issued.nomad} | {f"consul-{net}": pair for net, pair in issued.consul.items()}
    for name, pair in own.items():
        write_private(pki / node / f"{name}.pem", pair.certificate)
        write_private(pki / node / f"{name}-key.pem", pair.key)


def test_a_whole_site_that_was_off_for_years_comes_back(three: Lab) -> None:
    for node in NODES:
        let_end(three, node)
    power(three.sandbox, NODES, "off")
    power(three.sandbox, NODES, "on")

    def told() -> bool:
        return "certificate has expired" in " ".join(three.status()["reasons"])

    await_true(told, what="the reason", deadline=DEADLINE, interval=1.0)
    for command in ("status", "doctor"):
        said = three.bob(command, code=DEGRADED).stderr
        assert BACK in " ".join(said.split())
        assert "recover-quorum" not in said
    done = three.init()
    assert "n1, n2, n3: the expired certificates were renewed" in done.stdout
    await_rest(three)


def test_one_host_that_was_off_for_years_comes_back(three: Lab) -> None:
    let_end(three, "n3")
    three.sandbox.bmc("n3").power("cycle")
    await_true(lambda: not three.healthy(), what="n3 is missed", deadline=DEADLINE, interval=0.5)
    readiness.wait_until_ready([three.sandbox.node("n3")], LONG)
    assert "n3: the expired certificates were renewed" in three.init().stdout
    await_rest(three)
