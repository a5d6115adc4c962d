"""Parses the sizes and ports given on the command line."""

from __future__ import annotations

import re
from collections.abc import Iterable

from bob import units
from bob.errors import UsageError

SURELY_MEGABYTES = 512
PORTS = 32  # each is a rule, and part of the security group's name


def _mebibytes(text: str) -> float:
    size = units.parse(text, base=1024) / units.MIB
    return size if size < 2**31 else 0


def parse_memory(text: str | None) -> int:
    """Parse "2", "2GB" or "512MB" into MiB; None gives 0. Raises `UsageError`."""
    if text is None:
        return 0
    size = _mebibytes(text)
    if size < 64 or size % 1:
        raise UsageError(f"--memory {text!r} is not a size", cure="Write it like 4GB or 512MB.")
    if (number := text.strip()).isdecimal() and int(number) >= SURELY_MEGABYTES:
        raise UsageError(
            f"--memory {number} would be {number} GiB. Did you mean {number}MB?",
            cure="Add the unit.",
        )
    return int(size)


def parse_disk(text: str | None, option: str = "--disk") -> int:
    """Parse "20", "20GB" or "1.5TB" into GiB; None gives 0. Raises `UsageError`."""
    if text is None:
        return 0
    size = _mebibytes(text) / 1024
    if size < 1 or size % 1:
        raise UsageError(
            f"{option} {text!r} is not a size in whole GiB", cure="Write it like 20GB."
        )
    return int(size)


def parse_limit(text: str) -> int:
    """Parse --max-unpacked into bytes."""
    return parse_disk(text, "--max-unpacked") << 30


def split(values: Iterable[str] | None) -> list[str]:
    """Return the items of an option that may be repeated or comma-separated."""
    return [item.strip() for each in values or () for item in each.split(",") if item.strip()]


def parse_ports(values: Iterable[str] | None) -> tuple[int, ...]:
    """Parse ports such as "80", "80/tcp" or "8000-8005". Raises `UsageError`."""
    ports = set[int]()
    for word in " ".join(split(values)).split():
        found = re.fullmatch(r"([0-9]{1,5})(?:[-:]([0-9]{1,5}))?(?:/tcp)?", word.lower())
        first, last = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
        if not 0 < first <= last < 65536:
            raise UsageError(f"--open {word} is not a port", cure="TCP ports are 1 to 65535.")
        if last - first >= PORTS:
            raise UsageError(
                f"--open {word} has more than {PORTS} ports",
                cure="Open wide ranges and UDP afterwards: bob vm open",
            )
        ports.update(range(first, last + 1))
    return tuple(sorted(ports))


def quota(
    cores: int | None, memory: str | None, disk: str | None, addresses: int | None
) -> dict[str, int]:
    """Parse the quota options, returning only the limits that were given."""
    sizes = {"memory": parse_memory(memory) or None, "disk": parse_disk(disk) or None}
    limits = {"cores": cores, "addresses": addresses, **sizes}
    return {name: value for name, value in limits.items() if value is not None}


def parse_tags(text: str) -> list[str]:
    """Parse tags that are separated by commas. Raises `UsageError` beyond Nova's limits."""
    tags = sorted(set(split([text])))
    if len(tags) > 50 or any(len(e) > 60 or "/" in e or e.startswith("bob-") for e in tags):
        cure = "Use up to 50 tags of up to 60 characters, without / and without the prefix bob-."
        raise UsageError("these tags are not valid", cure=cure)
    return tags
