"""Self-signed certificates for load balancers."""

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def self_signed(name="shop.example.org", days=90, key=None, encryption=None):
    """The certificate and its key, as PEM."""
    key, now = key or ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    builder = x509.CertificateBuilder(
        subject, subject, key.public_key(), x509.random_serial_number(),
    ).not_valid_before(now - timedelta(9)).not_valid_after(now + timedelta(days))  # fmt: skip
    made = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption or NoEncryption())
    return made.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode(), private.decode()
