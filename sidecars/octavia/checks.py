"""Refuses what the provider does not support, or HAProxy would not accept. Pure.

The input is octavia-lib's model as a dict. An update has only the fields that change.
"""

from __future__ import annotations

import ssl
import tempfile
from collections.abc import Collection, Iterator
from datetime import UTC, datetime

from cryptography import x509

from sidecars.netns import haproxy_config as haproxy
from sidecars.netns.records import Json

NEVER = {
    "additional_vips": "additional VIPs",
    "vip_qos_policy_id": "a QoS policy on the VIP",
    "vip_sg_ids": "security groups on the VIP; use the listener's allowed CIDRs",
    "client_ca_tls_container_ref": "client certificates",
    "tls_enabled": "TLS to members; use a TCP or HTTPS listener",
}
CHOICES: dict[str, Collection[str]] = {
    "protocol": {*haproxy.MODES, *haproxy.POOLS},
    "lb_algorithm": haproxy.ALGORITHMS,
    "type": {*haproxy.MONITORS, *haproxy.SAMPLES, "SOURCE_IP", "HTTP_COOKIE", "APP_COOKIE"},
}
TEXTS = "value", "url_path", "domain_name", "redirect_url", "redirect_prefix", "tls_ciphers"
MOST_CERTIFICATES = 20  # HAProxy reads 64 words in a line


class Unsupported(Exception):
    """The provider lacks this feature."""


def parts(model: object) -> Iterator[Json]:
    """Yield a model and all that is nested in it."""
    if isinstance(model, dict):
        yield model
        model = list(model.values())
    for each in model if isinstance(model, list) else ():
        yield from parts(each)


def addresses(model: object) -> set[str]:
    """Return the addresses that HAProxy would connect to."""
    return {e[key] for e in parts(model) for key in ("address", "monitor_address") if e.get(key)}


def check(model: object) -> None:
    """Raise `Unsupported` or `ValueError`."""
    for each in parts(model):
        for key, value in each.items():
            if value:
                _check_field(key, value)
        if len(each.get("sni_container_refs") or ()) > MOST_CERTIFICATES:
            raise ValueError(f"a listener can have {MOST_CERTIFICATES} SNI certificates")
        for header in (each.get("insert_headers") or {}).keys() - haproxy.HEADERS.keys():
            raise Unsupported(f"the header {header}")
        if each.get("private_key"):
            check_certificate(f"{each['certificate']}\n{each['private_key']}\n")


def _check_field(key: str, value: str) -> None:
    if key in NEVER:
        raise Unsupported(NEVER[key])
    if key in CHOICES and value not in CHOICES[key]:
        raise Unsupported(f"the {key} {value}")
    if key.endswith("address") and ":" in value:
        raise Unsupported("IPv6")
    if key in ("key", "cookie_name"):
        haproxy.token(value)
    if key in TEXTS:
        haproxy.quoted(value)
    if key == "tls_ciphers" and (old := [e for e in value.split(":") if not e.startswith("TLS_")]):
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).set_ciphers(":".join(old))
        except ssl.SSLError:
            raise ValueError(f"{value!r} names no known cipher") from None


def expiry(pem: str) -> datetime:
    """Return when the first certificate in a PEM text expires."""
    return x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc


def check_certificate(pem: str) -> None:
    """Raise `ValueError` unless OpenSSL can serve this certificate with its key."""
    if (until := expiry(pem)) < datetime.now(UTC):
        raise ValueError(f"the certificate expired on {until:%F}")
    with tempfile.TemporaryFile("w+", dir="/dev/shm") as file:
        file.write(pem)
        file.flush()
        try:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")
        except ssl.SSLError as error:
            reason = str(error.reason).lower().replace("_", " ")
            raise ValueError(f"the certificate cannot be used with its key: {reason}") from None
