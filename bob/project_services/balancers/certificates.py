"""Checks a load balancer's certificate, and keeps it in Barbican."""

from __future__ import annotations

import base64
from contextlib import suppress
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import NoEncryption, load_pem_private_key, pkcs12

from bob.clients.openstack import KEY_MANAGER
from bob.errors import UsageError
from bob.project_services.tenant import Tenant

NAME, LARGEST, SMALLEST_RSA = "Deleted with its listener by bob lb", 24 * 1024, 2048


def bundle(chain: str, key: str) -> bytes:
    """Convert PEM texts to PKCS #12. `chain` may hold the key too. Raises `UsageError`."""
    try:
        found = x509.load_pem_x509_certificates(chain.encode())
    except ValueError:
        raise UsageError("the certificate is not PEM", cure="Convert it: openssl x509") from None
    try:
        private = load_pem_private_key((key or chain).encode(), password=None)
    except TypeError:
        raise UsageError("the key has a passphrase", cure="Remove it: openssl pkey") from None
    except (ValueError, UnsupportedAlgorithm):
        raise UsageError("the private key is missing, or not PEM", cure="Give it: --key") from None
    if not isinstance(private, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) or (
        isinstance(private, rsa.RSAPrivateKey) and private.key_size < SMALLEST_RSA
    ):
        raise UsageError(f"the key is neither EC, nor RSA of {SMALLEST_RSA} bits or more")
    if not (
        own := next((each for each in found if each.public_key() == private.public_key()), None)
    ):
        raise UsageError("the key does not belong to the certificate", cure="Check both files.")
    first, last = own.not_valid_before_utc, own.not_valid_after_utc
    if not first <= datetime.now(UTC) <= last:
        what = f"the certificate is valid only from {first:%F %R} to {last:%F %R} UTC"
        raise UsageError(what, cure="Get a current one.")
    others = [each for each in found if each != own]
    return pkcs12.serialize_key_and_certificates(None, private, own, others, NoEncryption())


def store(tenant: Tenant, content: bytes) -> str:
    """Store a bundle in the project of the login, and return its reference."""
    if not tenant.has(KEY_MANAGER):
        raise UsageError("TLS termination needs Barbican", cure="bob deploy barbican")
    secret = {
        "name": NAME,
        "payload": base64.b64encode(content).decode(),
        "payload_content_type": "application/octet-stream",
        "payload_content_encoding": "base64",
    }
    return str(tenant.send(KEY_MANAGER, "POST", "secrets", secret)["secret_ref"])


def release(tenant: Tenant, reference: str | None) -> None:
    """Delete a certificate that Bob has stored, unless a listener still uses it."""
    if not reference or any(
        reference in (each["default_tls_container_ref"], *each["sni_container_refs"])
        for each in tenant.own("listeners")
    ):
        return
    path = f"secrets/{reference.rpartition('/')[2]}"
    with suppress(UsageError):  # it is gone, or not ours to delete
        if tenant.send(KEY_MANAGER, "GET", path).get("name") == NAME:
            tenant.send(KEY_MANAGER, "DELETE", path)
