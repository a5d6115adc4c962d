"""CA bundles during a rotation. A bundle lists the trusted CAs in PEM, the signing one first.

A rotation takes a bundle from [old] through [old, new] and [new, old] to [new]. Peers that are one
stage apart accept each other's certificates.
"""

from __future__ import annotations

import re
from datetime import datetime, timedelta

from bob.provision.certificates import CLOCK_TOLERANCE, KeyPair, create_authority

TRUST, SIGN, RETIRE = STAGES = "trust", "sign", "retire"
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", re.DOTALL)
_DATED = re.compile(r" \d{8}T\d{6}$")
NAME_LENGTH = 48  # leaves room for the date in a 64-character common name


def split(bundle: bytes) -> list[bytes]:
    """List the certificates of a bundle."""
    return _PEM.findall(bundle)


def successor(ca: KeyPair, now: datetime, *, same_name: bool = False) -> KeyPair:
    """Create the CA that replaces `ca`, dated after it even if the local clock is behind."""
    from cryptography import x509

    old = x509.load_pem_x509_certificate(ca.certificate)
    now = max(now, old.not_valid_before_utc + CLOCK_TOLERANCE + timedelta(seconds=1))
    name = str(next(iter(old.subject)).value)
    dated = f"{_DATED.sub('', name)[:NAME_LENGTH]} {now:%Y%m%dT%H%M%S}"
    return create_authority(name if same_name else dated, now)


def at_stage(stage: str, ca: KeyPair, new: KeyPair) -> KeyPair:
    """Return the bundle and signing key of a stage. A CA that is further ahead stays as it is."""
    old = b"".join(each for each in split(ca.certificate) if each != new.certificate)
    wanted = {
        TRUST: KeyPair(old + new.certificate, ca.key),
        SIGN: KeyPair(new.certificate + old, new.key),
        RETIRE: new,
    }[stage]
    return wanted if is_ahead(wanted.certificate, ca.certificate) else ca


def is_ahead(bundle: bytes, other: bytes) -> bool:
    """Whether `bundle` is from a later stage or rotation. Raises `ValueError` for a damaged one."""
    return bundle != other and _progress(bundle) > _progress(other)


def _progress(bundle: bytes) -> tuple[datetime, bool, int]:
    from cryptography import x509

    starts = [each.not_valid_before_utc for each in x509.load_pem_x509_certificates(bundle)]
    return max(starts), starts[0] == max(starts), -len(starts)
