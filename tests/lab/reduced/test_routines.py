"""What the robot repeats in a cloud: ACME renewals, and Nova's archiving."""

import socket
import ssl

import pytest

from bob.acme.settings import NAME, Acme
from bob.metering.duties import archive
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.routines import Routine
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import run
from tests.lab.harness import LONG, await_true
from tests.pebble import pebble

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(BUILD_SECONDS)]
ENDS = ("done", "failed", "aborted")


@pytest.fixture(autouse=True)
def as_operator(cloud, monkeypatch):
    monkeypatch.setenv("BOB_STATE", str(cloud.lab.state))


def make_due(cloud, kind, name, **fields):
    kind.change(
        ClusterRecords(Context.load(cloud.lab.sandbox.name).management()), name, lambda _: fields
    )


def test_an_acme_certificate_is_renewed_and_a_failed_renewal_is_reported(cloud, tmp_path):
    def served():
        return ssl.get_server_certificate((cloud.shared, 443), timeout=LONG)

    def replaced(old):
        await_true(lambda: served() != old, what="another certificate", deadline=2 * LONG)
        return served()

    def port_80_is_closed():
        with socket.socket() as client:
            return client.connect_ex((cloud.shared, 80)) != 0

    original, roots = served(), tmp_path / "roots.pem"
    try:
        with pebble(tmp_path, cloud.lab.sandbox.layout.machine_address) as ca:
            roots.write_text(ca.ca)
            words = ("--directory", ca.directory, "--ca", str(roots), "--yes")
            assert "Pebble" in cloud.asked("certificate", "acme", *words)["issuer"]
            first = replaced(original)
            assert cloud.openstack().authorize()
            make_due(cloud, Acme, NAME, renew_at=0.0)
            renewed = replaced(first)
        make_due(cloud, Acme, NAME, renew_at=0.0, attempted=0.0)

        def reported():
            return "renewal by ACME fails" in run(cloud, "doctor", "-o", "json").stdout

        await_true(reported, what="the finding", deadline=2 * LONG, interval=10)
        assert served() == renewed
        await_true(port_80_is_closed, what="port 80 closed", deadline=LONG)
    finally:
        cloud.bob("certificate", "unset", "--yes")
    assert replaced(renewed) == original


def test_nova_s_database_is_archived_when_a_week_has_passed(cloud):
    def ended():
        found = cloud.asked("op", "ls", "--all")["operations"]
        return [e for e in found if e["kind"] == archive.KIND and e["state"] in ENDS]

    before = ended()
    make_due(cloud, Routine, archive.NAME, attempted=0.0)
    await_true(lambda: ended() != before, what="the archiving", deadline=4 * LONG, interval=10)
    assert (ended()[0]["state"], ended()[0]["cause"]) == ("done", "")
