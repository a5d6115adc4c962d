"""Downloads images and verifies published checksums."""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from urllib.parse import unquote, urlsplit

from bob.diskimages.files import CHUNK, File, Workspace
from bob.errors import Permanent, Temporary, UsageError
from bob.machine.caching import Say

ANSWER_SECONDS = 30.0


def is_url(source: str) -> bool:
    """Return whether `source` is a URL. Raises `UsageError` for an unsupported scheme."""
    scheme = re.match(r"([a-z0-9+.-]+)://", source.lower())
    if scheme and scheme[1] not in ("http", "https"):
        raise UsageError(f"{source} is not a supported URL", cure="Use https, or a local file.")
    return bool(scheme)


def file_name(source: str) -> str:
    """Return the last component of a path or URL."""
    return PurePosixPath(unquote(urlsplit(source).path) if is_url(source) else source).name


def download(url: str, work: Workspace) -> File:
    """Download a URL into the workspace. Raises `Temporary` or `UsageError`."""
    import requests

    try:
        with requests.get(url, stream=True, timeout=ANSWER_SECONDS) as answer:
            if not answer.ok:
                raise UsageError(
                    f"{url}: the server returned {answer.status_code} {answer.reason}",
                    cure="Open the URL in a browser: images of old releases are often moved.",
                )
            size = int(answer.headers.get("Content-Length") or 0)
            name = file_name(url) or "disk"
            if answer.headers.get("Content-Encoding"):
                return work.unpack(name, answer.iter_content(CHUNK))
            file = work.save(name, answer.iter_content(CHUNK), size, "downloading")
    except requests.RequestException as error:
        raise Temporary(
            f"cannot download {url}: {error}",
            cure="Try again, or download it on another machine and pass the file.",
        ) from error
    if file.size < size:
        raise Temporary(
            f"the download of {name} stopped after {file.size} of {size} bytes", cure="Try again."
        )
    return file


def algorithm_of(checksum: str) -> str:
    """Return the algorithm of a checksum given as HEX or ALGORITHM:HEX. Raises `UsageError`."""
    named, digits = _parts(checksum)
    algorithm = f"sha{4 * len(digits)}"
    if not re.fullmatch(r"([0-9a-f]{64}){1,2}", digits) or named not in ("", algorithm):
        raise UsageError(
            f"--sum {checksum!r} is not a checksum",
            cure="Use the SHA-256 or SHA-512 sum that is published with the image.",
        )
    return algorithm


def _parts(checksum: str) -> tuple[str, str]:
    named, _, digits = checksum.strip().lower().replace("=", ":").rpartition(":")
    return named.replace("sha2-", "sha").replace("-", "").strip(), digits.strip()


def verify(file: File, algorithm: str, checksum: str, say: Say) -> None:
    """Raise `Permanent` unless the file matches the checksum."""
    if (found := file.digest(algorithm, say)) != _parts(checksum)[1]:
        raise Permanent(
            f"{file.name} does not match the checksum: its {algorithm} is {found}",
            cure="Download it again; if it still differs, do not use it.",
        )
