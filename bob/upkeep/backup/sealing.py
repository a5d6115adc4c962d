"""The encrypted backup file format, which also detects tampering and truncation.

line 1    bob-backup/1
line 2    plaintext JSON: cluster, creation time, scrypt salt and cost parameters
rest      chunks of up to 1 MiB, each encrypted with AES-256-GCM, with a 4-byte length prefix

The key is derived from the passphrase with scrypt (RFC 7914). Each chunk is authenticated with both
header lines, its sequence number and a last-chunk flag, so chunks cannot be modified, dropped,
reordered or cut off.
"""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, BinaryIO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from bob.errors import UsageError

FORMAT = b"bob-backup/1\n"
PIECE = 1024 * 1024
SCRYPT = {"n": 2**16, "r": 8, "p": 1}  # 64 MB and about 0.2 s for each guess
MOST_SCRYPT_N = 2**20  # a forged header must not cost more than 1 GB
HEADER_LIMIT = 64 * 1024


@dataclass(frozen=True)
class Label:
    """A backup's plaintext metadata: its cluster and creation time (UTC, ISO 8601)."""

    cluster: str
    cluster_id: str
    made: str


def seal(source: BinaryIO, sink: BinaryIO, label: Label, passphrase: bytes) -> None:
    """Encrypt everything that `source` holds into `sink`."""
    salt = os.urandom(16)
    header = vars(label) | SCRYPT | {"salt": base64.b64encode(salt).decode()}
    lines = FORMAT + json.dumps(header, sort_keys=True).encode() + b"\n"
    cipher = AESGCM(_key(passphrase, salt, **SCRYPT))
    sink.write(lines)
    piece, number = source.read(PIECE), 0
    while True:
        following = source.read(PIECE)
        sealed = cipher.encrypt(_nonce(number, last=not following), piece, lines)
        sink.write(len(sealed).to_bytes(4, "big") + sealed)
        if not following:
            return
        piece, number = following, number + 1


def read_label(source: BinaryIO, name: str) -> Label:
    """Read a backup's label, which only `unseal` authenticates. Raises `UsageError`."""
    return _header(source, name)[0]


def unseal(source: BinaryIO, sink: BinaryIO, name: str, passphrase: bytes) -> Label:
    """Decrypt `source` into `sink`. `name` is used in error messages.

    Raises `UsageError` if the file is not a backup, is damaged, or has another passphrase. The
    content of `sink` is valid only if this function returns.
    """
    label, header, lines = _header(source, name)
    cipher = AESGCM(
        _key(
            passphrase,
            base64.b64decode(header["salt"]),
            n=header["n"],
            r=header["r"],
            p=header["p"],
        )
    )
    for number, (sealed, last) in enumerate(_pieces(source, name)):
        try:
            sink.write(cipher.decrypt(_nonce(number, last=last), sealed, lines))
        except InvalidTag:
            if number == 0:
                message = (
                    f"cannot decrypt {name}: the passphrase is wrong, or the file was modified"
                )
                raise UsageError(
                    message, cure="Give the passphrase that it was created with."
                ) from None
            raise _damaged(name) from None
    return label


def _header(source: BinaryIO, name: str) -> tuple[Label, dict[str, Any], bytes]:
    first, second = source.readline(len(FORMAT)), source.readline(HEADER_LIMIT)
    if first != FORMAT:
        raise UsageError(f"{name} is not a Bob backup", cure="Give a file created by: bob backup")
    try:
        header = json.loads(second)
        label = Label(header["cluster"], header["cluster_id"], header["made"])
        base64.b64decode(header["salt"], validate=True)
        cost = header["n"]
        sound = isinstance(cost, int) and 2 <= cost <= MOST_SCRYPT_N and not cost & (cost - 1)
        sound = sound and (header["r"], header["p"]) == (8, 1)
    except (ValueError, KeyError, TypeError):
        raise _damaged(name) from None
    if not sound:
        raise _damaged(name)
    return label, header, first + second


def _pieces(source: BinaryIO, name: str) -> Iterator[tuple[bytes, bool]]:
    """Yield each encrypted chunk, and whether it is the last one."""
    length = source.read(4)
    while True:
        size = int.from_bytes(length, "big")
        sealed = source.read(size) if 0 < size <= PIECE + 16 else b""
        if len(length) < 4 or len(sealed) < size or not size:
            raise _damaged(name)
        length = source.read(4)
        yield sealed, not length
        if not length:
            return


def _nonce(number: int, *, last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes([last])


def _key(passphrase: bytes, salt: bytes, n: int, r: int, p: int) -> bytes:
    return Scrypt(salt=salt, length=32, n=n, r=r, p=p).derive(passphrase)


def _damaged(name: str) -> UsageError:
    return UsageError(f"{name} is damaged", cure="Use another copy of it.")
