"""The cluster's certificate authorities, which certificates a node has, and how these are issued.

Two authorities per cluster, one for Consul and one for Nomad, so that a key stolen from one part
opens nothing in the other. The operator has all of them as files: each certificate lies beside its
key, `name.pem` and `name-key.pem`.

Consul and Nomad take an agent for a server only when its certificate says so:
`server.<datacenter>.consul` and `server.<region>.nomad` (verify_server_hostname). A client's
certificate names `client.…` instead, so a stolen one cannot pose as a server.

What a certificate must name is data (a `LeafRequest`), and whether one must be issued again is the
pure `renewal_reason`. ECDSA P-256 throughout. The library behind it takes 10 MB of memory, so each
function loads what it needs: an idle bob-agent has no use for it.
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
CLOCK_TOLERANCE = timedelta(days=1)  # a host's clock may be behind ours, by a time zone too


@dataclass(frozen=True)
class KeyPair:
    """A certificate and its private key, both PEM. A CA's certificate may be a bundle."""

    certificate: bytes
    key: bytes = field(repr=False)

    @classmethod
    def from_bundle(cls, text: str) -> KeyPair:
        """The halves of what `bundle` made."""
        certificate, mark, key = text.partition("-----BEGIN PRIVATE KEY-----")
        return cls(certificate.encode(), (mark + key).encode())

    def bundle(self) -> str:
        """Both in one text, which can be replaced atomically."""
        return (self.certificate + self.key).decode()


@dataclass(frozen=True)
class LeafRequest:
    """What a certificate must name. The first DNS name is also its common name."""

    dns_names: tuple[str, ...]
    addresses: tuple[IPv4Address, ...] = ()


class PkiUnusable(BobError):
    """Files of an authority or certificate are damaged or do not belong together."""


@dataclass(frozen=True)
class Authorities:
    """The two authorities of a cluster."""

    consul: KeyPair
    nomad: KeyPair


def load_or_create_authorities(folder: Path, cluster: str, now: datetime) -> Authorities:
    """The authorities kept in `folder`, made there when they do not exist yet.

    Raises `PkiUnusable` when only half of one exists: making a new one would cut off every agent.
    """
    with locked(folder):
        consul, nomad = (_authority(folder, cluster, name, now) for name in AUTHORITY_NAMES)
        return Authorities(consul, nomad)


def load_or_issue(
    folder: Path, name: str, authority: KeyPair, request: LeafRequest, now: datetime
) -> KeyPair:
    """The certificate kept as `folder/name.pem`, issued (again) when `renewal_reason` says so."""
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
    """Write both; the certificate comes last, so a key alone means that nobody has used it."""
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
    """What the certificate of a Consul agent names.

    The mgmt address is among the addresses on every network, since the HTTPS port of all agents is
    bound to it.
    """
    suffix = f"{datacenter(cluster, network)}.{CONSUL_DOMAIN}"
    names = (
        (f"server.{suffix}", f"{node.name}.server.{suffix}") if server else (f"client.{suffix}",)
    )
    own, mgmt = node.addresses[network], node.addresses[NetworkName.MGMT]
    return LeafRequest((*names, "localhost"), tuple(dict.fromkeys((_LOCAL, own, mgmt))))


def nomad_request(node: Node, *, server: bool) -> LeafRequest:
    """What the certificate of a Nomad agent names.

    An instance of the cluster's registry shows it, too.
    """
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
    """The certificates of a node, kept below `folder` and issued when missing or outdated."""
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
    """A new authority that may sign certificates of hosts, but no further authority."""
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
    """A new certificate for both ends of a connection: every agent is client and server."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    issuer = x509.load_pem_x509_certificate(authority.certificate)
    issuer_key = _private_key(authority)
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, request.dns_names[0][:64])])
    usages = x509.ExtendedKeyUsage(
        [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    )
    builder = (
        _certificate(subject, issuer.subject, key, now, life)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        # libvirt would ask for the usage of RSA keys in a critical extension.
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
    """Why the certificate must be issued again, or None when it is good."""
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
    """True when both halves can be read and the key is the certificate's."""
    from cryptography import x509
    from cryptography.hazmat.primitives import serialization

    try:
        certificate = x509.load_pem_x509_certificate(pair.certificate)
        key = serialization.load_pem_private_key(pair.key, password=None)
    except ValueError:
        return False
    return certificate.public_key() == key.public_key()


def end_of(certificates: bytes) -> datetime:
    """Until when all of these certificates (PEM) are good, in UTC."""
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
