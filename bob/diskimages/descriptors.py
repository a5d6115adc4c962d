"""Helpers shared by the OVF and VMX parsers."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from xml.etree.ElementTree import ParseError

from bob.diskimages.files import File, base_name, decoded
from bob.errors import UsageError

LARGEST, DEVICES, NAMED = 8 * 2**20, 60, 20


def not_imported(parts: Iterable[str]) -> tuple[str, ...]:
    """Return a note listing the parts that are not imported, or () if there are none."""
    names = [each[:200] for each in dict.fromkeys(parts)]
    more = [f"and {len(names) - NAMED} more"] * (len(names) > NAMED)
    return (f"not imported: {', '.join(names[:NAMED] + more)}",) if names else ()


def check_devices(drives: Sequence[object], nics: Sequence[object]) -> None:
    """Raise `ValueError` if there are too many drives or NICs."""
    if max(len(drives), len(nics)) > DEVICES:
        raise ValueError(f"it has more than {DEVICES} disks or NICs")


def check_references(references: Iterable[str]) -> None:
    """Raise `ValueError` if two disks share a file name, since directories are ignored."""
    known: dict[str, str] = {}
    for each in references:
        if (other := known.setdefault(base_name(each), each)) != each:
            raise ValueError(f"the disks {other!r} and {each!r} have the same file name")


def count(text: str) -> int:
    """Parse a positive number. Raises `ValueError`."""
    if not re.fullmatch(r"[1-9][0-9]{0,17}", text):
        raise ValueError(f"{text[:40]!r} is not a quantity")
    return int(text)


def mac_address(text: str) -> str:
    """Normalize a MAC address for Neutron, passing "" through. Raises `ValueError`."""
    digits = re.sub(r"[:.-]", "", text.lower())
    if text and not re.fullmatch(r"[0-9a-f][02468ace][0-9a-f]{10}", digits):
        raise ValueError(f"{text[:40]!r} is not a unicast MAC address")
    return ":".join(re.findall("..", digits))


@contextmanager
def importing(descriptor: File) -> Iterator[None]:
    """Convert descriptor parsing errors into a `UsageError`."""
    try:
        yield
    except (ParseError, ValueError, LookupError) as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        raise UsageError(
            f"cannot import {descriptor.name}: {reason}",
            cure="Export the VM again, or import its disks: bob vm import DISK...",
        ) from error


def descriptor_text(file: File) -> str:
    """Read and decode a descriptor. Raises `ValueError` if the file is too large."""
    if file.size > LARGEST:
        raise ValueError(f"it is larger than {LARGEST >> 20} MiB")
    return decoded(file.read(0, LARGEST))
