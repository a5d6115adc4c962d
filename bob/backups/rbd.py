"""Manages Ceph images through the `rbd` CLI, and NAS volumes likewise. Names are POOL/IMAGE."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from bob.backups.processes import Command, Runner
from bob.errors import BobError, Permanent, Temporary
from bob.machine.programs import own_module
from bob.storage import tiers

SECONDS, LONG_SECONDS = 300.0, 86400.0
NAS_FILES = "bob.backups.nas_files"
SNAPSHOT = "backup.bob-"
"""Cinder, and Nova with `sidecars.compute.backups`, delete such snapshots with their disk."""


class Gone(Permanent):
    """The image or snapshot does not exist."""


def snapshot_name(target: str, version: str = "") -> str:
    """Return a backup snapshot's name or, without a version, the target's name prefix."""
    return f"{SNAPSHOT}{target}.snap.{version}"


def _explain(errors: str) -> BobError:
    said = " ".join(errors.strip().splitlines()[-2:])[-300:]
    # A missing keyring or configuration gives the same errno.
    absent = "(2) No such file" in said and "connect" not in errors
    return Gone(said) if absent else Temporary(f"Ceph: {said}", delay=5.0)


def _explain_nas(errors: str) -> BobError:
    return Temporary(f"NAS: {errors.strip()[-300:]}", delay=5.0)


@dataclass(frozen=True)
class Rbd:
    """A wrapper around `rbd` that uses this server's admin key."""

    runner: Runner
    environment: Mapping[str, str] | None = None

    def command(self, *words: str) -> Command:
        """Build an `rbd` command without running it, for use in a pipe."""
        if any(tiers.kind_of(each) == tiers.NFS for each in words):
            return Command((*own_module(NAS_FILES), *words), _explain_nas)
        return Command(("rbd", *words), _explain, self.environment)

    def do(self, *words: str, seconds: float = SECONDS) -> None:
        """Run an `rbd` command. Raises `Gone` or `Temporary`."""
        self.runner.run(self.command(*words), seconds)

    def ask(self, *words: str) -> Any:
        """Like `do`, but return the parsed JSON output."""
        return json.loads(self.runner.run(self.command(*words, "--format=json"), SECONDS))

    def images(self, pool: str) -> list[str]:
        """List the images in a pool."""
        return [f"{pool}/{name}" for name in self.ask("ls", pool)]

    def exists(self, image: str) -> bool:
        """Return whether the pool lists the image, so a read error never looks like absence."""
        return image in self.images(image.partition("/")[0])

    def snapshots(self, image: str) -> dict[str, int]:
        """Map each snapshot's name to the image size at that snapshot."""
        return {each["name"]: each["size"] for each in self.ask("snap", "ls", "--all", image)}

    def all_snapshots(self, pool: str) -> Iterator[tuple[str, str]]:
        """Yield (image, snapshot name) for every snapshot in a pool."""
        try:
            listed = self.ask("ls", "--long", pool)
        except Gone:  # an image is being deleted, which fails the whole listing
            for image in self.images(pool):
                with suppress(Gone):
                    yield from ((image, each["name"]) for each in self.ask("snap", "ls", image))
        else:
            yield from ((f"{pool}/{e['image']}", e["snapshot"]) for e in listed if "snapshot" in e)

    def remove_snapshot(self, image: str, name: str) -> None:
        """Delete a snapshot, if it exists."""
        with suppress(Gone):
            self.do("snap", "rm", "--no-progress", f"{image}@{name}")

    def remove(self, image: str) -> None:
        """Delete an image and its snapshots, if it exists."""
        for words in (("snap", "purge"), ("rm",)):
            with suppress(Gone):
                self.do(*words, "--no-progress", image, seconds=LONG_SECONDS)

    def replace(self, image: str, new: str) -> None:
        """Move the contents of `new` into `image`, never shrinking `image`. Idempotent."""
        if self.exists(new) and self.exists(image):
            if self.ask("status", image)["watchers"]:
                raise Temporary(f"{image} is still in use", delay=15.0)
            size = self.ask("info", image)["size"]
            if size > self.ask("info", new)["size"]:
                self.do("resize", "--no-progress", f"--size={size}B", new)
            if all(name.startswith(SNAPSHOT) for name in self.snapshots(image)):
                self.do("rename", image, f"{new}-old")
            else:  # the user's snapshots must survive
                copy = "qemu-img", "convert", "-nW", "-fraw", "-Oraw", f"rbd:{new}", f"rbd:{image}"
                self.runner.run(Command(copy, _explain, self.environment), LONG_SECONDS)
                self.do("rename", new, f"{new}-old")
        if self.exists(new):
            self.do("rename", new, image)
