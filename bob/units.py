"""Parses and formats sizes. In all output, a GB is 10^9 bytes and a GiB is 2^30.

Memory, VM disks, images, backups and files are shown in binary units. Drives, free disk space and
Ceph's capacity are shown in decimal units, as drives are labelled.
"""

from __future__ import annotations

import re

MB, GB = 10**6, 10**9
MIB, GIB = 2**20, 2**30
PREFIXES = "KMGTP"
SIZE = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) *(?:([MGT])(i?)B?)?", re.IGNORECASE)


def parse(text: str, *, base: int) -> float:
    """Parse a size like "512MB" or "1.5TiB" into bytes, or return 0. A bare number is in GB.

    `base` is 1000 or 1024, and applies to units without "i": for a VM, "2GB" means 2 GiB.
    """
    if not (found := SIZE.fullmatch(text.strip())):
        return 0
    power = 1 + PREFIXES.index((found[2] or "G").upper())
    return float(found[1]) * float((1024 if found[3] else base) ** power)


def decimal(size: float) -> str:
    """Format bytes in decimal units, to at least two digits: 1.9 TB, 41 GB, 305 MB."""
    number, prefix = _scale(size, 1000) if abs(size) >= 1000 else (size / 1000, "K")
    return _digits(number, fraction_below=10) + f" {prefix.replace('K', 'k')}B"


def binary(size: float) -> str:
    """Format bytes in binary units: 1.7 TiB, 12.5 GiB, 512 MiB."""
    number, prefix = _scale(size, 1024)
    return _digits(number, fraction_below=100) + (f" {prefix}iB" if prefix else " B")


def memory(mebibytes: int) -> str:
    """Format MiB without rounding: 2 GiB, 1536 MiB."""
    return f"{mebibytes} MiB" if mebibytes % 1024 else f"{mebibytes // 1024} GiB"


def _scale(size: float, base: int) -> tuple[float, str]:
    power = sum(abs(size) >= base ** (n + 1) for n in range(len(PREFIXES)))
    return size / base**power, PREFIXES[power - 1] if power else ""


def _digits(number: float, *, fraction_below: int) -> str:
    return f"{number:.{int(abs(number) < fraction_below)}f}".removesuffix(".0")


def progress(what: str, done: int, total: int, width: int = 24) -> str:
    """Format progress in bytes as a spinner line, with a bar unless `total` is 0."""
    if not total:
        return f"{what}: {binary(done)}"
    bar = "━" * (width * min(done, total) // total)
    return f"{what} {bar:┄<{width}} {binary(done)} of {binary(total)}"
