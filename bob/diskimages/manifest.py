"""An OVF's manifest: the checksums of its files."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import PurePosixPath
from urllib.parse import unquote

from bob.diskimages import download
from bob.diskimages.descriptors import NAMED, descriptor_text
from bob.diskimages.files import Beside, File, base_name
from bob.machine.caching import Say

# The line formats of OpenSSL and BSD (tagged), and of coreutils (plain).
TAGGED = re.compile(r"(?P<algorithm>[\w-]{1,12}) ?\((?P<name>.{1,999})\) ?= *(?P<sum>\w+)")
PLAIN = re.compile(r"(?P<sum>[0-9a-fA-F]{32,128}) [ *](?P<name>.{1,999})")
BY_DIGITS = {32: "md5", 40: "sha1", 56: "sha224", 64: "sha256", 96: "sha384", 128: "sha512"}
ALGORITHMS = (*BY_DIGITS.values(), "sha3_256", "sha3_384", "sha3_512")


class Manifest:
    """The checksums from the manifest named after the descriptor, or else from `others`.

    `notes` reports the lines that cannot be used.
    """

    def __init__(self, descriptor: File, beside: Beside, others: Sequence[File], say: Say) -> None:
        self._beside, self._say = beside, say
        self._sums: dict[object, set[tuple[str, str]]] = {}
        self.notes: list[str] = []
        own = beside(f"{PurePosixPath(descriptor.name).stem}.mf")
        for file in [own] if own else others:
            self._read(file)
        sums = self._sums.pop(descriptor.identity, ())
        if any(descriptor.digest(algorithm, say) != wanted for algorithm, wanted in sums):
            self.notes.append(f"{descriptor.name} was changed since its manifest was written")

    def verified(self, name: str) -> File | None:
        """Find a file as `beside` does, and check its sums once. Raises `Permanent`."""
        if file := self._beside(name):
            for algorithm, wanted in self._sums.pop(file.identity, ()):
                download.verify(file, algorithm, wanted, self._say)
        return file

    def _read(self, manifest: File) -> None:
        unusable = []
        for number, line in enumerate(descriptor_text(manifest).splitlines(), start=1):
            if line.strip() and not self._add(line.strip()):
                unusable.append(str(number))
            if len(unusable) > NAMED:
                raise ValueError(f"{manifest.name} is not a manifest of these files")
        if unusable:
            self.notes.append(
                f"not verified: line {', '.join(unusable)} of the manifest {manifest.name} has an "
                "unknown format, or names a missing file"
            )

    def _add(self, line: str) -> bool:
        found = TAGGED.fullmatch(line) or PLAIN.fullmatch(line)
        if not found:
            return False
        named = found.groupdict().get("algorithm") or BY_DIGITS.get(len(found["sum"]), "")
        algorithm = re.sub("^sha2?-", "sha", named.lower()).replace("-", "_")
        name = base_name(found["name"].strip())
        file = self._beside(name) or self._beside(unquote(name))
        if file and algorithm in ALGORITHMS:
            self._sums.setdefault(file.identity, set()).add((algorithm, found["sum"].lower()))
        return bool(file) and algorithm in ALGORITHMS
