"""Invitations: everything a cluster needs to join a manager, as one line of text to paste.

An invitation carries a single-use login and the manager's host key, so the first connection is as
secure as the channel that delivered the text.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
import struct
from dataclasses import dataclass

WORD = "bob-tunnel-1:"
GENTLY = "gently"  # SSH command that claims the cluster's port only if no other node holds it
KEY_BYTES, DIGEST_BYTES = 32, 4
KIND = "ssh-ed25519"
NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")
HOST = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.:-]{0,251}[A-Za-z0-9])?")
USER = re.compile(r"[a-z_][a-z0-9_-]{0,31}")
PUBLIC = re.compile(r"https?://[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?(:[0-9]{1,5})?")


class Unreadable(ValueError):
    """An invalid invitation. The message gives the reason."""


@dataclass(frozen=True)
class Invitation:
    """An invitation for the cluster `name` to a manager's sshd at `user`@`address`:`port`.

    `host_key` is the manager's raw Ed25519 public key, and `login` a single-use private key.
    `forward` is the cluster's port on the manager, and `public` its public URL.
    """

    name: str
    user: str
    address: str
    port: int
    forward: int
    public: str
    host_key: bytes
    login: bytes

    def __post_init__(self) -> None:
        for value, rule, what in (
            (self.name, NAME, "name"),
            (self.user, USER, "user"),
            (self.address, HOST, "address"),
            (self.public, PUBLIC, "public address"),
        ):
            if not rule.fullmatch(value):
                raise Unreadable(f"{value!r} is not a valid {what}")
        if not (0 < self.port < 65536 and 0 < self.forward < 65536):
            raise Unreadable("it has an invalid port")

    def __str__(self) -> str:
        """Encode the invitation as one line of text."""
        words = f"{self.name} {self.user} {self.address} {self.port} {self.public}"
        body = self.host_key + self.login + struct.pack(">H", self.forward) + words.encode()
        return WORD + base64.urlsafe_b64encode(body + _digest(body)).decode().rstrip("=")

    def __repr__(self) -> str:
        """Omit the login, since this may end up in logs."""
        return f"<invitation of {self.name} to {self.address}:{self.port}>"


def read(text: str) -> Invitation:
    """Decode an invitation, ignoring line breaks added by email. Raises `Unreadable`."""
    found = "".join(text.split())
    if not found.startswith(WORD):
        raise Unreadable(f"an invitation starts with {WORD}")
    coded = found.removeprefix(WORD)
    try:
        whole = base64.b64decode(coded + "=" * (-len(coded) % 4), altchars=b"-_", validate=True)
    except (binascii.Error, ValueError):
        raise Unreadable("it contains invalid characters") from None
    body, digest = whole[:-DIGEST_BYTES], whole[-DIGEST_BYTES:]
    if len(body) < 2 * KEY_BYTES + 2 or _digest(body) != digest:
        raise Unreadable("it is incomplete or was altered")
    host_key, login = body[:KEY_BYTES], body[KEY_BYTES : 2 * KEY_BYTES]
    (forward,) = struct.unpack_from(">H", body, 2 * KEY_BYTES)
    try:
        name, user, address, port, public = body[2 * KEY_BYTES + 2 :].decode().split(" ")
        return Invitation(name, user, address, int(port), forward, public, host_key, login)
    except Unreadable:
        raise
    except ValueError:
        raise Unreadable("it is from another version of Bob") from None


def public_line(key: bytes) -> str:
    """Format a raw Ed25519 public key for OpenSSH."""
    return f"{KIND} {base64.b64encode(_packed(KIND.encode()) + _packed(key)).decode()}"


def key_file(pair: bytes) -> str:
    """Format a raw key pair (private, then public bytes) as an OpenSSH private key file.

    See OpenSSH's PROTOCOL.key.
    """
    public, kind = pair[KEY_BYTES:], KIND.encode()
    check = hashlib.sha256(pair).digest()[:4]  # written twice; OpenSSH checks that both match
    secret = check + check + b"".join(map(_packed, (kind, public, pair, b"")))
    secret += bytes(range(1, -len(secret) % 8 + 1))
    none = _packed(b"none")
    whole = b"openssh-key-v1\0" + none + none + _packed(b"") + struct.pack(">I", 1)
    whole += _packed(_packed(kind) + _packed(public)) + _packed(secret)
    mark = "-----{} OPENSSH PRIVATE KEY-----\n"
    return mark.format("BEGIN") + base64.encodebytes(whole).decode() + mark.format("END")


def _packed(text: bytes) -> bytes:
    return struct.pack(">I", len(text)) + text


def _digest(body: bytes) -> bytes:
    return hashlib.sha256(body).digest()[:DIGEST_BYTES]
