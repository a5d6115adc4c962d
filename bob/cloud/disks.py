"""Images that people bring: a file, or an address from which this machine fetches one."""

from __future__ import annotations

import hashlib
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from urllib.parse import unquote, urlsplit

from bob import paths
from bob.errors import Permanent, Temporary, UsageError
from bob.machine.caching import Say

HEAD = 40 * 1024  # the mark of a CD stands 32 KiB after the beginning
PART = 2**20
ANSWER_SECONDS = 30.0
# Place and text of what formats begin with -> Glance's name.
_FORMATS = (
    (0, b"QFI\xfb", "qcow2"),
    (0, b"KDMV", "vmdk"),
    (0, b"# Disk DescriptorFile", "vmdk"),
    (0, b"vhdxfile", "vhdx"),
    (0, b"conectix", "vhd"),
    (0x40, b"\x7f\x10\xda\xbe", "vdi"),
    (0x8001, b"CD001", "iso"),
    (510, b"\x55\xaa", "raw"),
)
_PACKED = {
    b"\xfd7zXZ": "xz -d", b"\x1f\x8b": "gzip -d", b"BZh": "bzip2 -d",
    b"\x28\xb5\x2f\xfd": "zstd -d", b"PK\x03\x04": "unzip",
}  # fmt: skip
# The loader that a UEFI starts has one name for each kind of processor, here as FAT writes it.
_LOADERS = {b"BOOTAA64EFI": "aarch64", b"BOOTX64 EFI": "x86_64"}
_NAMES = {
    "x86_64": r"amd64|x86[_-]64|x64", "aarch64": r"arm64|aarch64", "ppc64le": r"ppc64(le|el)",
    "riscv64": r"riscv64", "s390x": r"s390x",
}  # fmt: skip


def format_of(file: Path) -> str:
    """How Glance calls the format of a disk. Raises `UsageError` for what is none."""
    try:
        with file.open("rb") as content:
            head = content.read(HEAD)
    except OSError as error:
        raise UsageError(
            f"cannot read {file}: {error.strerror}", cure="Give the path of a file."
        ) from error
    for mark, program in _PACKED.items():
        if head.startswith(mark):
            raise UsageError(
                f"{file.name} is compressed", cure=f"Decompress it first: {program} {file}"
            )
    for place, mark, name in _FORMATS:
        if head[place : place + len(mark)] == mark:
            return name
    what = "is empty" if not head else "is not a bootable disk image"
    if head.lstrip()[:1] == b"<":
        what = "is a web page, not a disk image"
    raise UsageError(f"{file.name} {what}", cure="Use a cloud image for OpenStack (qcow2).")


def processor_of(file: Path, name: str) -> str:
    """For which processors a disk is, by its loader or else by its name; "" if neither tells."""
    found, before = set(), b""
    with file.open("rb") as content:
        while part := content.read(PART):
            found |= {kind for mark, kind in _LOADERS.items() if mark in before + part}
            before = part[-16:]
    if len(found) == 1:
        return found.pop()
    return next((kind for kind, words in _NAMES.items() if re.search(words, name.lower())), "")


def name_of(source: str) -> str:
    """What an image is called unless somebody says so: its file, without the ending."""
    return PurePosixPath(unquote(urlsplit(source).path)).stem


def is_address(source: str) -> bool:
    """Whether it has to be fetched. Raises `UsageError` for what we cannot fetch."""
    scheme = re.match(r"([a-z0-9+.-]+)://", source.lower())
    if scheme and scheme[1] not in ("http", "https"):
        raise UsageError(f"{source} is not a supported URL", cure="Use https, or a local file.")
    return bool(scheme)


@contextmanager
def fetched(source: str, say: Say) -> Iterator[Path]:
    """The file at an address, while it is needed. Raises `Temporary`, `UsageError`."""
    import requests

    folder = paths.cache_dir() / "images"
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".fetched-", dir=folder) as place:
        target = Path(place) / (PurePosixPath(urlsplit(source).path).name or "disk")
        try:
            with requests.get(source, stream=True, timeout=ANSWER_SECONDS) as answer:
                if answer.status_code >= 400:
                    raise UsageError(
                        f"{source}: the server returned {answer.status_code} {answer.reason}",
                        cure="Open the URL in a browser: images of old releases are often moved.",
                    )
                _save(answer, target, say)
        except requests.RequestException as error:
            raise Temporary(
                f"cannot download {source}: {error}",
                cure="Download it on a machine with internet access, and pass the file.",
            ) from error
        yield target


def _save(answer: object, target: Path, say: Say) -> None:
    from requests import Response

    assert isinstance(answer, Response)  # noqa: S101  imported late, for it takes long
    whole = int(answer.headers.get("Content-Length") or 0)
    done = 0
    with target.open("wb") as file:
        for part in answer.iter_content(PART):
            file.write(part)
            done += len(part)
            of = f" of {whole / 1e6:.0f}" if whole else ""
            say(f"downloading {target.name}: {done / 1000000.0:.0f}{of} MB")
    if whole and done < whole and not answer.headers.get("Content-Encoding"):
        raise Temporary(
            f"the download of {target.name} stopped after {done} of {whole} bytes",
            cure="Try again.",
        )


def check_sum(file: Path, wanted: str) -> None:
    """Raise when a file has another SHA-256 or SHA-512 than its maker says."""
    kind = {64: "sha256", 128: "sha512"}.get(len(wanted))
    if kind is None or not re.fullmatch(r"[0-9a-fA-F]+", wanted):
        raise UsageError(
            f"--sum {wanted!r} is not a checksum",
            cure="Use the SHA-256 or SHA-512 sum that is published with the image.",
        )
    with file.open("rb") as content:
        found = hashlib.file_digest(content, kind).hexdigest()
    if found != wanted.lower():
        raise Permanent(
            f"{file.name} does not match the checksum: its {kind} is {found}",
            cure="Download it again; if it still differs, do not use it.",
        )
