"""What `bob certificate set` accepts and refuses."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address

import pytest

from bob.errors import UsageError
from bob.provision.certificates import LeafRequest, create_authority, issue
from bob.services.tls import own_certificate
from bob.services.tls.own_certificate import validate

NOW = datetime.now(UTC)
NAME = "cloud.example.net"
CA = create_authority("Office CA", NOW - timedelta(days=100))
LEAF = issue(CA, LeafRequest((NAME,), (IPv4Address("10.0.0.200"),)), NOW)
EXPIRED = issue(CA, LeafRequest((NAME,)), NOW - timedelta(days=50), timedelta(days=30))
EARLY = issue(CA, LeafRequest((NAME,)), NOW + timedelta(days=50))
CHAIN = LEAF.certificate + CA.certificate


def check(directory, chain, key, host=NAME):
    (directory / "chain").write_bytes(chain)
    (directory / "key").write_bytes(key)
    return validate(directory / "chain", directory / "key", host, NOW)


@pytest.mark.parametrize("host", [NAME, "10.0.0.200"])
def test_a_chain_of_a_private_ca_is_taken_with_its_root(tmp_path, host):
    found = check(tmp_path, CHAIN, LEAF.key, host)
    assert (found.pair.certificate, found.root) == (CHAIN, CA.certificate.decode())


def test_one_file_may_hold_both(tmp_path):
    both = LEAF.key + CHAIN.replace(b"\n", b"\r\n")
    assert check(tmp_path, both, both).pair.certificate == CHAIN


@pytest.mark.parametrize(
    ("chain", "key", "host", "reason"),
    [
        (CHAIN, EXPIRED.key, NAME, "is not the key of the first certificate"),
        (CA.certificate + LEAF.certificate, LEAF.key, NAME, "is not the key of the first"),
        (EXPIRED.certificate + CA.certificate, EXPIRED.key, NAME, "expired on"),
        (EARLY.certificate + CA.certificate, EARLY.key, NAME, "is not valid before"),
        (CHAIN, LEAF.key, "other.example.net", f"is for {NAME}, 10.0.0.200, but users reach"),
        (CHAIN, LEAF.key, "10.0.0.9", "but users reach this cluster at 10.0.0.9"),
        (LEAF.certificate, LEAF.key, NAME, "is incomplete"),
        (LEAF.certificate + create_authority("Other", NOW).certificate, LEAF.key, NAME, "incomp"),
        (b"\x30\x82\xff", LEAF.key, NAME, "contains no PEM certificate"),
        (CHAIN, b"", NAME, "contains no PEM private key"),
        (bytes(own_certificate.LARGEST_BYTES + 1), LEAF.key, NAME, "is larger than 24 KiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "pem",
)
def test_it_is_refused(tmp_path, chain, key, host, reason):
    with pytest.raises(UsageError, match=reason):
        check(tmp_path, chain, key, host)
