"""What a cluster's controller and CSI plugin must never do."""

import base64
import hashlib
import subprocess
from ipaddress import IPv4Address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from bob.project_services.k8s import jobs
from bob.project_services.k8s.keeping import orders
from bob.project_services.k8s.records import State
from sidecars.k8s import balancers, csi, snapshots
from sidecars.k8s.controller import joining, nodes
from sidecars.k8s.controller.joining import CLIENT, SERVING
from tests.unit.project_services.k8s_records import SPEC, running, worker


@pytest.mark.parametrize(
    ("signer", "user", "node", "address", "approved"),
    [
        (CLIENT, "bootstrap:abcdef", "shop-1", "", True),
        (CLIENT, "bootstrap:abcdef", "shop-2", "", False),
        (CLIENT, "bootstrap:", "shop-2", "", False),
        (SERVING, "node:shop-2", "shop-2", "192.168.0.2", True),
        (SERVING, "node:shop-2", "shop-2", "192.168.0.1", False),
        (SERVING, "node:shop-2", "shop-1", "192.168.0.1", False),
    ],
)
def test_a_worker_gets_only_its_own_certificates(signer, user, node, address, approved):
    builder = x509.CertificateSigningRequestBuilder(
        x509.Name.from_rfc4514_string(f"CN=system:node:{node}")
    )
    if address:
        builder = builder.add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(IPv4Address(address))]), False
        )
    request = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    spec = {"signerName": signer, "username": f"system:{user}"}
    spec["request"] = base64.b64encode(request.public_bytes(serialization.Encoding.PEM))
    assert joining.is_due(spec, [worker(1, token="abcdef.secret"), worker(2)]) == approved


def test_only_a_node_that_the_orders_have_dropped_is_dead():
    given, ids = (
        orders(running([worker(2)])),
        ["bob://c1/1", "bob://c1/2", "bob://c1/3", "bob://c2/1", ""],
    )
    assert [e for e in ids if nodes.is_dead({"spec": {"providerID": e}}, given)] == ids[:1]


def test_only_a_blank_disk_is_formatted(tmp_path):
    (disk := tmp_path / "disk").write_bytes(bytes(2**22))
    assert csi.is_blank(disk, encrypted=False)
    subprocess.run(["mkfs.ext4", "-q", disk], check=True)
    assert not csi.is_blank(disk, encrypted=True)
    disk.write_bytes(b"data" * 2**20)
    with pytest.raises(OSError, match="not formatted"):
        csi.is_blank(disk, encrypted=False)


def test_a_truncated_snapshot_is_not_kept(tmp_path):
    with pytest.raises(OSError, match="checksum"):
        snapshots.save([b"a", b"b"], tmp_path / "cut")
    snapshots.save([b"a", b"b", hashlib.sha256(b"ab").digest()], tmp_path / "whole")
    assert [each.name for each in tmp_path.iterdir()] == ["whole"]


def test_user_data_fits_nova_and_has_no_key():
    text = jobs.user_data(SPEC, State({"ca": "public\n-----BEGIN PRIVATE KEY-----"}), worker(1))
    assert len(base64.b64encode(text.encode())) < 65536 and "PRIVATE" not in text
    assert subprocess.run(["sh", "-n"], input=text, text=True).returncode == 0


def test_a_new_port_is_completed_although_octavia_omits_the_missing_monitor():
    wanted = balancers.Wanted("key", "web", "subnet", "", {81: 30081}, ["192.168.0.1"])
    calls = balancers.changes(wanted, "lb", [], [{"id": "p", "name": "port-81", "members": []}])
    assert [path for _, path, _ in calls] == ["pools/p/members", "healthmonitors", "listeners"]
