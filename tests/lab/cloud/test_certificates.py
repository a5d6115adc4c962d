"""The load balancer changes its certificate while clients ask it."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from bob.provision.certificates import LeafRequest, create_authority, issue
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, await_true
from tests.lab.traffic import asking

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]


def served(cloud: Cloud) -> str:
    return ssl.get_server_certificate((cloud.shared, 443), timeout=LONG)


def test_an_own_certificate_comes_and_goes_without_a_lost_request(
    cloud: Cloud, tmp_path: Path
) -> None:
    now, first = datetime.now(UTC), served(cloud)
    ca = create_authority("Office CA", now)
    own = issue(ca, LeafRequest(("cloud.example.net",), (IPv4Address(cloud.shared),)), now)
    file, trust = tmp_path / "own.pem", tmp_path / "trust.pem"
    file.write_bytes(own.certificate + ca.certificate + own.key)
    trust.write_text(ca.certificate.decode() + cloud.bob("certificate", "ca"))
    with asking(f"https://{cloud.shared}/placement/", ca=str(trust), seconds=LONG) as failed:
        cloud.bob("certificate", "set", str(file), "--name", "other.example.net", "--yes", code=2)
        cloud.bob("certificate", "set", str(file), "--yes")
        await_true(lambda: served(cloud) == own.certificate.decode(), what="own", deadline=LONG)
        assert cloud.openstack().authorize()
        cloud.bob("certificate", "unset", "--yes")
        await_true(lambda: served(cloud) == first, what="the cluster's", deadline=LONG)
    assert failed == []


def test_a_rotation_drops_no_request(cloud: Cloud) -> None:
    first = served(cloud)
    url, ca = f"https://{cloud.shared}/placement/", cloud.environment()["OS_CACERT"]
    with asking(url, ca=ca, seconds=LONG) as failed:
        cloud.bob("rotate", "certificates", "--yes")
        await_true(lambda: served(cloud) != first, what="a new certificate", deadline=LONG)
    assert failed == []
