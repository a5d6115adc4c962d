"""The operator's own certificate for the load balancer: validation and storage."""

from __future__ import annotations

import ssl
import tempfile
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from bob.clients.consul import Consul
from bob.clients.nomad import Variables
from bob.errors import UsageError
from bob.keys import CA_CERTIFICATES, OWN_CERTIFICATE_KEY
from bob.paths import write_private
from bob.provision.certificates import KeyPair, belong_together
from bob.services.catalogue.render import certificate_item, own
from bob.services.configuration.store import keep_items
from bob.services.tls.endpoint import HAPROXY, OWN_CA, PUBLIC_CA

ITEM = "own_certificate"
LARGEST_BYTES = 24 * 1024  # per file; a Nomad variable holds 64 KiB
UNKNOWN_ISSUER = (2, 20, 21)  # OpenSSL's X509_V_ERR_UNABLE_TO_…
WRONG_NAME = (62, 64)  # X509_V_ERR_HOSTNAME_MISMATCH and …_IP_ADDRESS_MISMATCH
UNCHANGED = "Nothing was changed."


@dataclass(frozen=True)
class Validated:
    """A validated chain and key. `root` is its self-signed root; "" if system CAs verify it."""

    pair: KeyPair
    root: str


@dataclass(frozen=True)
class Served:
    """The certificate that the load balancer presents to clients."""

    own: bool
    names: tuple[str, ...]
    issuer: str
    until: datetime


def validate(chain_file: Path, key_file: Path, host: str, now: datetime) -> Validated:
    """Check chain, key, name and expiry as a client of `host` will. Raises `UsageError`."""
    chain = _chain(chain_file)
    pair = KeyPair(b"".join(map(_pem, chain)), _key(key_file))
    if not belong_together(pair):
        raise UsageError(
            f"{key_file} is not the key of the first certificate in {chain_file}",
            cure=f"The server's certificate comes first, then those of its CAs. {UNCHANGED}",
        )
    for each in chain:
        first, last = each.not_valid_before_utc, each.not_valid_after_utc
        if not first <= now <= last:
            when = f"expired on {last:%F}" if now > last else f"is not valid before {first:%F %R}"
            raise UsageError(
                f"{chain_file}: the certificate of {each.subject.rfc4514_string()} {when}",
                cure=f"Get a current one. {UNCHANGED}",
            )
    root = _pem(chain[-1]).decode() if chain[-1].issuer == chain[-1].subject else ""
    try:
        handshake(pair, root, host)
    except ssl.SSLCertVerificationError as error:
        raise _refusal(error, chain_file, chain, host) from None
    except ssl.SSLError as error:
        raise UsageError(
            f"{chain_file} cannot be used for TLS: {error.reason}",
            cure=f"Use SHA-256 with an RSA key of 2048 bits or more, or an EC key. {UNCHANGED}",
        ) from None
    return Validated(pair, root)


def read_cas(file: Path) -> str:
    """Read the certificates in a PEM file, without anything else in it. Raises `UsageError`."""
    return b"".join(map(_pem, _chain(file))).decode()


def store(management: Consul, variables: Variables, certificate: Validated) -> None:
    """Install the certificate on the load balancer, first publishing its root for clients."""
    if certificate.root:
        known = management.kv.get(CA_CERTIFICATES + OWN_CA)
        roots = known.value.decode() if known else ""
        if certificate.root not in roots:
            management.kv.put(CA_CERTIFICATES + OWN_CA, roots + certificate.root)
    keep_items(variables, own(HAPROXY), {ITEM: certificate.pair.bundle()})
    management.kv.put(OWN_CERTIFICATE_KEY, certificate.pair.certificate)


def forget(management: Consul, variables: Variables) -> None:
    """Switch the load balancer back to the cluster's certificate."""
    keep_items(variables, own(HAPROXY), {ITEM: ""})
    management.kv.delete(OWN_CERTIFICATE_KEY)
    management.kv.delete(CA_CERTIFICATES + OWN_CA)


def served(variables: Variables) -> Served | None:
    """Describe the load balancer's certificate, or return None if it has none yet."""
    found = variables.get(own(HAPROXY))
    items = found.items if found else {}
    bundle = items.get(ITEM) or items.get(certificate_item(PUBLIC_CA))
    if not bundle:
        return None
    chain = x509.load_pem_x509_certificates(KeyPair.from_bundle(bundle).certificate)
    until = min(each.not_valid_after_utc for each in chain)
    return Served(bool(items.get(ITEM)), _names(chain[0]), chain[0].issuer.rfc4514_string(), until)


def read_file(file: Path) -> bytes:
    """Read a certificate or a key. Raises `UsageError`."""
    try:
        with file.open("rb") as source:
            content = source.read(LARGEST_BYTES + 1)
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}", cure=UNCHANGED) from None
    if len(content) > LARGEST_BYTES:
        raise UsageError(
            f"{file} is larger than {LARGEST_BYTES // 1024} KiB",
            cure=f"It should hold one certificate with its chain, or one key. {UNCHANGED}",
        )
    return content


def _chain(file: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(read_file(file))
    except ValueError:
        raise UsageError(
            f"{file} contains no PEM certificate",
            cure=f"To convert DER: openssl x509 -inform der -in {file}. {UNCHANGED}",
        ) from None


def _key(file: Path) -> bytes:
    try:
        key = serialization.load_pem_private_key(read_file(file), password=None)
    except TypeError:
        raise UsageError(
            f"the key in {file} has a passphrase",
            cure=f"Remove it: openssl pkey -in {file} -out plain.key. {UNCHANGED}",
        ) from None
    except ValueError:
        raise UsageError(
            f"{file} contains no PEM private key", cure=f"Pass it with --key. {UNCHANGED}"
        ) from None
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(name.value) for name in found.value)


def handshake(pair: KeyPair, root: str, host: str) -> None:
    """Verify `pair` with an in-memory TLS handshake, against `root` or else the system's CAs.

    Raises `ssl.SSLError`.
    """
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as directory:
        write_private(Path(directory, "pem"), pair.bundle().encode(), durable=False)
        serving.load_cert_chain(Path(directory, "pem"))
    asking = ssl.create_default_context(cadata=root or None)
    asking.hostname_checks_common_name = False  # like browsers
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = asking.wrap_bio(back, there, server_hostname=host)
    for end in (client, serving.wrap_bio(there, back, server_side=True)):
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            continue
    client.do_handshake()


def _refusal(
    error: ssl.SSLCertVerificationError, file: Path, chain: list[x509.Certificate], host: str
) -> UsageError:
    if error.verify_code in WRONG_NAME:
        names = ", ".join(_names(chain[0])) or "no name (it has no subjectAltName)"
        return UsageError(
            f"{file} is for {names}, but users reach this cluster at {host}",
            cure=f"Pass the DNS name of the VIP with --name. {UNCHANGED}",
        )
    if error.verify_code in UNKNOWN_ISSUER:
        return UsageError(
            f"the chain in {file} is incomplete: {error.verify_message}",
            cure=f"Append the intermediate certificates, and the root of a private CA. {UNCHANGED}",
        )
    return UsageError(f"clients would refuse {file}: {error.verify_message}", cure=UNCHANGED)
