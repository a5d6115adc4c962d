"""The cluster's CAs and the certificates that they issue to nodes.

Consul and Nomad have separate CAs, so a key stolen from one gives no access to the other. The
operator keeps each certificate next to its key, as `name.pem` and `name-key.pem`.

Consul and Nomad accept an agent as a server only if its certificate names
`server.<datacenter>.consul` or `server.<region>.nomad` (verify_server_hostname). Client
certificates name `client.…` instead, so a stolen one cannot impersonate a server.

A `LeafRequest` lists a certificate's names, and the pure function `renewal_reason` decides when to
reissue it. All keys are ECDSA P-256. `cryptography` takes 10 MB of memory and an idle bob-agent
does not need it, so each function imports it lazily.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING

from bob.errors import BobError
from bob.paths import locked, read_private, write_private
from bob.provision.agents import LOOPBACK, REGISTRY_HOST, datacenter
from inventory.model import Cluster, Node
from inventory.names import NetworkName

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec

NOMAD_REGION = "global"
CONSUL_DOMAIN = "consul"
_LOCAL = IPv4Address(LOOPBACK)
AUTHORITY_NAMES = ("consul", "nomad")
AUTHORITY_LIFE = timedelta(days=3650)
LEAF_LIFE = timedelta(days=365)
RENEW_BEFORE = timedelta(days=30)
CLOCK_TOLERANCE = timedelta(days=1)  # a host's clock may lag ours, even by a time zone offset


@dataclass(frozen=True)
class KeyPair:
    """A certificate and its private key, both PEM. A CA's certificate may be a bundle."""

    certificate: bytes
    key: bytes = field(repr=False)

    @classmethod
    def from_bundle(cls, text: str) -> KeyPair:
        """Split the output of `bundle` into certificate and key."""
        certificate, mark, key = text.partition("-----BEGIN PRIVATE KEY-----")
        return cls(certificate.encode(), (mark + key).encode())

    def bundle(self) -> str:
        """Concatenate certificate and key, so that they can be replaced atomically."""
        return (self.certificate + self.key).decode()


@dataclass(frozen=True)
class LeafRequest:
    """A certificate's subject alternative names. The first DNS name is also the common name."""

    dns_names: tuple[str, ...]
    addresses: tuple[IPv4Address, ...] = ()
    organizations: tuple[str, ...] = ()


class PkiUnusable(BobError):
    """The files of a CA or certificate are corrupt or do not match."""


@dataclass(frozen=True)
class Authorities:
    """A cluster's two CAs."""

    consul: KeyPair
    nomad: KeyPair


def load_or_create_authorities(folder: Path, cluster: str, now: datetime) -> Authorities:
    """Load the CAs from `folder`, creating any that do not exist.

    Raises `PkiUnusable` if a CA's key is missing or does not match, since a new CA would lock out
    every agent.
    """
    with locked(folder):
        consul, nomad = (_authority(folder, cluster, name, now) for name in AUTHORITY_NAMES)
        return Authorities(consul, nomad)


def load_or_issue(
    folder: Path, name: str, authority: KeyPair, request: LeafRequest, now: datetime
) -> KeyPair:
    """Load `folder/name.pem`, issuing a new certificate if it is missing or needs renewal."""
    with locked(folder):
        existing = _read_pair(folder / f"{name}.pem")
        if existing is not None and renewal_reason(existing, authority, request, now) is None:
            return existing
        issued = issue(authority, request, now)
        _write_pair(folder / f"{name}.pem", issued, durable=False)  # can be issued again
        return issued


def _authority(folder: Path, cluster: str, name: str, now: datetime) -> KeyPair:
    path = folder / f"{name}-ca.pem"
    existing = _read_pair(path)
    if existing is not None and belong_together(existing):
        return existing
    if path.exists():
        raise PkiUnusable(
            f"{path} and {_key_path(path)} are not the certificate and key of the same CA",
            cure="restore both from a copy of the workstation's state directory",
        )
    made = create_authority(f"Bob {cluster} {name} authority"[:64], now)
    _write_pair(path, made, durable=True)
    return made


def _read_pair(path: Path) -> KeyPair | None:
    certificate, key = read_private(path), read_private(_key_path(path))
    return None if certificate is None or key is None else KeyPair(certificate, key)


def _write_pair(path: Path, pair: KeyPair, *, durable: bool) -> None:
    """Write the key, then the certificate, so that a lone key is known to be unused."""
    write_private(_key_path(path), pair.key, durable=durable)
    write_private(path, pair.certificate, durable=durable)


def _key_path(path: Path) -> Path:
    return path.with_name(f"{path.stem}-key.pem")


@dataclass(frozen=True)
class NodeCertificates:
    """The certificates of one node's agents."""

    consul: Mapping[NetworkName, KeyPair]
    nomad: KeyPair


def consul_request(
    cluster: Cluster, node: Node, network: NetworkName, *, server: bool
) -> LeafRequest:
    """Return the names for a Consul agent's certificate.

    The mgmt address is included on every network, since all agents bind HTTPS to it.
    """
    suffix = f"{datacenter(cluster, network)}.{CONSUL_DOMAIN}"
    names = (
        (f"server.{suffix}", f"{node.name}.server.{suffix}") if server else (f"client.{suffix}",)
    )
    own, mgmt = node.addresses[network], node.addresses[NetworkName.MGMT]
    return LeafRequest((*names, "localhost"), tuple(dict.fromkeys((_LOCAL, own, mgmt))))


def nomad_request(node: Node, *, server: bool) -> LeafRequest:
    """Return the names for a Nomad agent's certificate, which the image registry also uses."""
    role = "server" if server else "client"
    return LeafRequest(
        (f"{role}.{NOMAD_REGION}.nomad", "localhost", REGISTRY_HOST),
        (_LOCAL, node.addresses[NetworkName.MGMT]),
    )


def node_certificates(
    folder: Path,
    authorities: Authorities,
    cluster: Cluster,
    node: Node,
    now: datetime,
    *,
    server: bool,
) -> NodeCertificates:
    """Load a node's certificates from `folder`, issuing any that are missing or outdated."""
    own = folder / node.name
    consul = {
        network: load_or_issue(
            own,
            f"consul-{network.value}",
            authorities.consul,
            consul_request(cluster, node, network, server=server),
            now,
        )
        for network in cluster.network_names()
    }
    nomad = load_or_issue(own, "nomad", authorities.nomad, nomad_request(node, server=server), now)
    return NodeCertificates(consul, nomad)


def create_authority(common_name: str, now: datetime) -> KeyPair:
    """Create a CA that can sign leaf certificates but no intermediate CAs."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import NameOID

    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    builder = (
        _certificate(subject, subject, key, now, AUTHORITY_LIFE)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(authority=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
    return _pem(builder.sign(key, hashes.SHA256()), key)


def issue(
    authority: KeyPair, request: LeafRequest, now: datetime, life: timedelta = LEAF_LIFE
) -> KeyPair:
    """Issue a certificate for TLS server and client authentication; every agent needs both."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    issuer = x509.load_pem_x509_certificate(authority.certificate)
    issuer_key = _private_key(authority)
    key = ec.generate_private_key(ec.SECP256R1())
    groups = (x509.NameAttribute(NameOID.ORGANIZATION_NAME, e) for e in request.organizations)
    subject = x509.Name(
        [*groups, x509.NameAttribute(NameOID.COMMON_NAME, request.dns_names[0][:64])]
    )
    usages = x509.ExtendedKeyUsage(
        [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    )
    builder = (
        _certificate(subject, issuer.subject, key, now, life)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        # If this extension were critical, libvirt would require RSA key usages.
        .add_extension(_key_usage(authority=False), critical=False)
        .add_extension(usages, critical=False)
        .add_extension(_alternative_names(request), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()),
            critical=False,
        )
    )
    return _pem(builder.sign(issuer_key, hashes.SHA256()), key)


def renewal_reason(
    existing: KeyPair, authority: KeyPair, request: LeafRequest, now: datetime
) -> str | None:
    """Return why the certificate must be reissued, or None if it is still good."""
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature

    if not belong_together(existing):
        return "unreadable, or its key does not match"
    certificate = x509.load_pem_x509_certificate(existing.certificate)
    try:
        certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.certificate))
    except (ValueError, TypeError, InvalidSignature):
        return "issued by another CA"
    if now >= certificate.not_valid_after_utc - RENEW_BEFORE:
        return "about to expire"
    if now < certificate.not_valid_before_utc:
        return "not valid yet"
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    if names != _alternative_names(request):
        return "issued for other hosts"
    if certificate.extensions.get_extension_for_class(x509.KeyUsage).critical:
        return "refused by libvirt"
    return None


def belong_together(pair: KeyPair) -> bool:
    """Return whether the certificate and key can be parsed and match each other."""
    from cryptography import x509
    from cryptography.hazmat.primitives import serialization

    try:
        certificate = x509.load_pem_x509_certificate(pair.certificate)
        key = serialization.load_pem_private_key(pair.key, password=None)
    except ValueError:
        return False
    return certificate.public_key() == key.public_key()


def end_of(certificates: bytes) -> datetime:
    """Return the earliest expiry time of these PEM certificates, in UTC."""
    from cryptography import x509

    return min(one.not_valid_after_utc for one in x509.load_pem_x509_certificates(certificates))


def _private_key(pair: KeyPair) -> ec.EllipticCurvePrivateKey:
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key = serialization.load_pem_private_key(pair.key, password=None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("the CA's key is not an ECDSA key")
    return key


def _certificate(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    now: datetime,
    life: timedelta,
) -> x509.CertificateBuilder:
    from cryptography import x509

    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now.astimezone(UTC) - CLOCK_TOLERANCE)
        .not_valid_after(now.astimezone(UTC) + life)
    )


def _alternative_names(request: LeafRequest) -> x509.SubjectAlternativeName:
    from cryptography import x509

    return x509.SubjectAlternativeName(
        [x509.DNSName(name) for name in request.dns_names]
        + [x509.IPAddress(address) for address in request.addresses]
    )


def _key_usage(*, authority: bool) -> x509.KeyUsage:
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=authority,
        crl_sign=authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pem(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> KeyPair:
    from cryptography.hazmat.primitives import serialization

    return KeyPair(
        certificate.public_bytes(serialization.Encoding.PEM),
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        ),
    )
