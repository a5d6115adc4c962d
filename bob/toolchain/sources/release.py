"""Downloads the vendor's release archive, or a mirror's copy of it.

URLs:
    <base>/<tool>/<version>/<tool>_<version>_<os>_<arch>.zip
    <base>/<tool>/<version>/<tool>_<version>_SHA256SUMS

An archive must match the published checksum, and the pinned one if there is a pin. A mismatch may
mean tampering, so it is an error rather than a reason to try the next source.
"""

from __future__ import annotations

import hashlib
import re
import shutil
import zipfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from bob.errors import Permanent, UsageError
from bob.toolchain import cache
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.sources.cached import release_slot
from bob.toolchain.tools import OS, architecture

if TYPE_CHECKING:
    import requests

VENDOR = "https://releases.hashicorp.com"
CONNECT_SECONDS = 4.0  # short, so that a machine without internet access falls back quickly
SILENCE_SECONDS = 30.0
ATTEMPTS = 3
CHUNK = 1 << 20
SUM = re.compile(r"[0-9a-f]{64}")


class Broken(Exception):
    """The response was truncated; a retry may succeed."""


@dataclass(frozen=True)
class Release:
    """Downloads release archives from `base`, an HTTP(S) URL."""

    base: str = VENDOR
    name: str = "release"

    def __post_init__(self) -> None:
        if not re.match(r"https?://[^/]", self.base):
            raise UsageError(
                "the mirror is not an http(s) URL",
                cure="Give it like https://mirror.example/hashicorp.",
            )

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """Download, verify, unpack and cache the binary. The caller holds the tool's lock."""
        stem = f"{wanted.name}_{wanted.version}"
        archive = f"{stem}_{OS}_{architecture()}.zip"
        folder = f"{self.base.rstrip('/')}/{wanted.name}/{wanted.version}"
        run.progress.stage(wanted.name, f"checking {_host(folder)} for {archive}")
        with cache.workspace(wanted.name) as work:
            sums = work / "SHA256SUMS"
            download(f"{folder}/{stem}_SHA256SUMS", sums, wanted.name, run)
            expected = expected_sum(sums.read_text(errors="replace"), archive, wanted)
            run.progress.stage(wanted.name, f"downloading {archive}")
            actual = download(f"{folder}/{archive}", work / archive, wanted.name, run)
            if actual != expected:
                raise _mismatch(archive, "downloaded", actual, "published", expected)
            binary = _unpack(work / archive, wanted.name)
            return self._install(binary, wanted, expected, run)

    def _install(self, binary: Path, wanted: Wanted, archive_sum: str, run: Run) -> Tool:
        from bob.toolchain.verify import version_of

        version = version_of(binary, wanted.spec, run)
        if version != wanted.version:
            raise Permanent(
                f"the archive of {wanted.name} {wanted.version} contains version {version}",
                cure="Check the mirror.",
            )
        return cache.install(
            wanted.name, release_slot(wanted), binary, version, self.name, archive_sum
        )


def expected_sum(sums: str, archive: str, wanted: Wanted) -> str:
    """Return the archive's checksum from SHA256SUMS. Raises `Permanent` if a pin disagrees."""
    for line in sums.splitlines():
        published, _, file = line.strip().partition(" ")
        if file.strip().lstrip("*") == archive and SUM.fullmatch(published):
            if wanted.archive_sha256 not in (None, published):
                raise _mismatch(
                    archive, "published", published, "pinned", str(wanted.archive_sha256)
                )
            return published
    raise Permanent(
        f"the published checksums do not list {archive}: it cannot be verified",
        cure="Check the mirror, or give your own binaries with --path.",
    )


def _mismatch(archive: str, one: str, one_sum: str, other: str, other_sum: str) -> Permanent:
    return Permanent(
        f"{archive} failed verification and was not installed: {one} checksum {one_sum}, {other} "
        f"checksum {other_sum}",
        cure="Find out why they differ: a damaged mirror, a wrong pin in the inventory, or a "
        "manipulated archive.",
    )


def _unpack(archive: Path, member: str) -> Path:
    """Extract `member` next to the zip archive and return its path."""
    target = archive.parent / member
    try:
        with (
            zipfile.ZipFile(archive) as content,
            content.open(member) as source,
            target.open("wb") as sink,
        ):
            shutil.copyfileobj(source, sink, CHUNK)
        target.chmod(0o755)
    except (KeyError, zipfile.BadZipFile) as error:
        raise Permanent(
            f"{archive.name} has the published checksum but contains no usable {member}: {error}",
            cure="Check the mirror.",
        ) from error
    return target


def download(url: str, target: Path, tool: str, run: Run) -> str:
    """Save `url` and return its SHA-256. Raises `Unavailable` after `ATTEMPTS` interruptions."""
    import requests

    for attempt in range(1, ATTEMPTS + 1):
        try:
            with requests.get(url, stream=True, timeout=(CONNECT_SECONDS, SILENCE_SECONDS)) as got:
                if got.status_code != requests.codes.ok:
                    raise Unavailable(f"{_host(url)} returned {got.status_code} for {target.name}")
                return _save(got, target, tool, run)
        except (Broken, requests.exceptions.ChunkedEncodingError) as error:
            run.progress.stage(
                tool,
                f"the download of {target.name} was interrupted (attempt {attempt} of {ATTEMPTS})",
            )
            last: Exception = error
        except requests.exceptions.RequestException as error:
            raise Unavailable(f"{_host(url)} cannot be reached ({type(error).__name__})") from error
    raise Unavailable(f"the download of {target.name} was interrupted {ATTEMPTS} times: {last}")


def _save(answer: requests.Response, target: Path, tool: str, run: Run) -> str:
    length = answer.headers.get("Content-Length", "")
    total = int(length) if length.isdigit() else None
    digest = hashlib.sha256()
    done = 0
    with target.open("wb") as sink:
        for chunk in answer.iter_content(CHUNK):
            run.children.check()
            sink.write(chunk)
            digest.update(chunk)
            done += len(chunk)
            run.progress.advance(tool, done, total, "bytes")
    if total is not None and done < total and "Content-Encoding" not in answer.headers:
        raise Broken(f"{done} of {total} bytes")
    return digest.hexdigest()


def _host(url: str) -> str:
    """Return a URL's scheme and host for display, since a mirror's URL may hold a password."""
    from urllib.parse import urlsplit

    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
