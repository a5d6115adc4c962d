"""Integrity check for Raft snapshots, matching what Consul and Nomad verify before a restore."""

from __future__ import annotations

import base64
import gzip
import hashlib
import tarfile
import zlib
from typing import IO, Any, BinaryIO

SUMS = "SHA256SUMS"  # archive member that holds the other members' checksums
CHUNK = 256 * 1024


def snapshot_fault(archive: BinaryIO, digest: str = "") -> str:
    """Describe what is wrong with a snapshot; return "" if it is intact.

    `digest` is the checksum that the server sent with the file, if any.
    """
    archive.seek(0)
    if digest:
        found = base64.b64encode(_sum_of(archive).digest()).decode()
        if digest != f"sha-256={found}":
            return "its checksum differs from the one that the server sent"
        archive.seek(0)
    found_sums: dict[str, str] = {}
    told = ""
    try:
        with gzip.GzipFile(fileobj=archive, mode="rb") as content:
            with tarfile.open(fileobj=content, mode="r|") as members:
                for member in members:
                    part = members.extractfile(member)
                    if part is None:
                        continue
                    if member.name == SUMS:
                        told = part.read().decode(errors="replace")
                    else:
                        found_sums[member.name] = _sum_of(part).hexdigest()
            while content.read(CHUNK):  # gzip verifies its checksum only at EOF
                pass
    except (EOFError, OSError, tarfile.TarError, zlib.error) as error:
        return str(error) or type(error).__name__
    sums = {name: known for known, _, name in (line.partition("  ") for line in told.splitlines())}
    if not sums:
        return f"it has no {SUMS}"
    if sums != found_sums:
        return f"its members differ from its {SUMS}"
    return ""


def _sum_of(content: IO[bytes]) -> hashlib._Hash:
    stream: Any = content  # a file or a tar member; the type stubs accept neither
    return hashlib.file_digest(stream, "sha256")
