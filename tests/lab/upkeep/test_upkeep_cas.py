"""The CAs are replaced while a job runs on every host."""

import shutil
import ssl

import pytest

from bob.keys import CA_ROTATION_KEY
from bob.provision.agents import NOMAD_HTTP_PORT
from bob.state.cluster_records import ClusterRecords
from tests.lab import day_two
from tests.lab.end_state import consul
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.upkeep_site import await_rest, newest, pids

pytestmark = [pytest.mark.keys, pytest.mark.full]


def kept(lab):
    return {each.name: each.read_bytes() for each in lab.folder.glob("pki/[cn]*-ca*.pem")}


def await_stage(lab, stage):
    def reached():
        lab.status()
        return (entry := consul(lab).kv.get(CA_ROTATION_KEY)) and entry.json()["stage"] == stage

    await_true(reached, what=stage, deadline=LONG, interval=1)


def test_a_rotation_survives_an_abort_a_failover_and_an_old_backup(three, tmp_path):
    (tmp_path / "word").write_text("correct horse battery")
    backup = str(tmp_path / "backup"), f"--passphrase-file={tmp_path}/word"
    three.bob("backup", *backup)
    absent, installer = (
        Lab(three.sandbox, shutil.copytree(three.state, tmp_path / name)) for name in "ab"
    )
    old, were = kept(three), pids(three)

    three.bob("rotate", "ca", "--yes", "--detach", code=8)
    await_stage(three, "trust")
    three.on(day_two.leader(three), "systemctl kill --signal KILL bob-agent")
    await_stage(three, "sign")
    three.bob("op", "abort", newest(three, "rotate-ca").id, "--yes")
    day_two.await_finding(three, "it is unfinished")
    await_rest(three)
    three.bob("rotate", "ca", "--yes", seconds=2 * LONG)
    await_rest(three)
    new = kept(three)
    assert not any(old[name] in new[name] for name in old)
    assert (pids(three), consul(three).kv.get("health/reports/ca")) == (were, None)
    with pytest.raises(ssl.SSLCertVerificationError):
        nomad = three.sandbox.node("n1").addresses["mgmt"], NOMAD_HTTP_PORT
        ssl.get_server_certificate(nomad, ca_certs=absent.folder / "pki/nomad-ca.pem", timeout=LONG)

    absent.status(code=0)
    installer.init()
    assert kept(absent) == kept(installer) == new

    three.bob("restore", *backup, "--accept", "data-loss", "--yes")
    assert ClusterRecords(consul(three)).authorities().nomad.key == new["nomad-ca-key.pem"]
    three.bob("deploy", "demo", "--yes")  # its instances log in to Consul with Nomad's CA
    for service in ("demo", "haproxy"):
        three.bob("undeploy", service, "--yes")
