"""The Debian releases that hosts can run."""

from __future__ import annotations

from typing import NamedTuple

from bob.errors import UsageError


class Debian(NamedTuple):
    """A Debian release. `split_off` lists needed packages that used to be part of others."""

    version: str
    codename: str
    python: str
    split_off: tuple[str, ...] = ()


RELEASES = (Debian("12", "bookworm", "3.11"), Debian("13", "trixie", "3.13", ("docker-cli",)))


def named(word: str) -> Debian:
    """Look up a release by version or codename. Raises `UsageError`."""
    for each in RELEASES:
        if word.lower() in (each.version, each.codename):
            return each
    known = " or ".join(each.version for each in RELEASES)
    raise UsageError(f"Debian {word!r} is not supported", cure=f"Use {known}.")
