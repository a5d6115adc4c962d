"""Builds one layer by installing Debian packages in an overlay on the layers below.

Errors from apt are translated into advice for the operator.
"""

from __future__ import annotations

import re
import shutil
import sys
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import IO

from bob import units
from bob.errors import Permanent
from bob.images import archive, store
from bob.images.model import Recipe
from bob.images.store import Layer
from bob.machine import apt
from bob.machine.caching import Say, build_once
from bob.machine.programs import run
from bob.paths import exclusive
from bob.toolchain.children import ChildFailed, Children

LISTS_SECONDS = 600.0  # time to wait for another process that is fetching package lists
WHEEL_SECONDS = 600.0
PYTHON = "usr/lib/python3/dist-packages"
PROGRAM_SECONDS = 3600.0  # debootstrap takes 30 s, or 6 minutes at low priority on a busy host
# The namespaces clean up all mounts and processes of a build, however it exits.
_NAMESPACES = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
# Some packages resolve the hostname, and the build host's name is unknown inside the image.
_NAMELESS = "hostname localhost\n"
ROOM_CURE = "Free some disk space, or move the cache with BOB_CACHE."
_UNKNOWN = re.compile(r"Unable to locate package (\S+)|Package '?([^ ']+)'? has no installation")
_KILLED = re.compile(r"signal \(Killed\)")
# A dpkg error and its indented detail lines.
_FAULT = re.compile(r"^dpkg(?:-deb)?: error.*(?:\n .*)*", re.MULTILINE)
_FULL = re.compile(r"No space left on device|not enough free space", re.IGNORECASE)


def patch(file: Path, changes: Mapping[str, str], say: Say) -> None:
    """Apply text replacements to a file.

    A patch that no longer applies is skipped, so that it cannot block a security update.
    """
    for old, new in changes.items():
        text = file.read_text() if file.is_file() else ""
        if text.count(old) == 1:
            file.write_text(text.replace(old, new))
        else:
            say(f"skipping a patch of {file.name} that no longer applies")


class Layering:
    """The layer builder for one run. Thread-safe.

    `sources` maps a Debian release to its sources.list, `fresh` bypasses the cache, and `keys` is
    the keyring that verifies packages. Stopping `children` aborts the build.
    """

    def __init__(
        self,
        sources: Mapping[str, str],
        children: Children,
        *,
        fresh: bool,
        say: Say,
        keys: str | Path = apt.KEYRING,
    ) -> None:
        self._sources = sources
        self._children = children
        self._fresh = fresh
        self._say = say
        self._signed = "--no-check-gpg" if apt.unsigned() else f"--keyring={keys}"
        self._fetched: set[Path] = set()
        self._environment = apt.chroot_environment() | {
            "SOURCE_DATE_EPOCH": str(archive.BUILT),  # fixes the last-change date in /etc/shadow
        }

    def layer(self, recipe: Recipe, below: list[Layer], release: str) -> Layer:
        """Return the layer of `recipe` on top of `below`, building it if necessary."""
        base = below[-1] if below else None
        target = store.folder_of(recipe, base)

        def say(text: str) -> None:
            self._say(f"{recipe.name}: {text}")

        make = partial(self._make, recipe=recipe, below=below, release=release, say=say)
        try:
            if self._fresh and target.exists():
                shutil.rmtree(target)
            build_once(target, make, say)
            for older in store.superseded(target, release):
                shutil.rmtree(older)
        except OSError as error:
            raise Permanent(
                f"image {recipe.name} cannot be built in {store.home()}: {error.strerror or error}",
                cure=ROOM_CURE,
            ) from error
        layer = store.find(recipe, base)
        if layer is None:
            raise Permanent(
                f"{target} is damaged: it has no {store.RECORD}",
                cure=f"bob images build --fresh {recipe.name}",
            )
        return layer

    def install_over(self, root: Path, recipe: Recipe, release: str, folder: Path) -> None:
        """Install a recipe's packages over a root file system, into the `diff` of `folder`."""
        self._install(recipe, [root], folder, self._lists(release, self._say))

    def _make(
        self,
        folder: Path,
        _: IO[str],
        *,
        recipe: Recipe,
        below: list[Layer],
        release: str,
        say: Say,
    ) -> None:
        began, started_ns = time.monotonic(), time.time_ns()
        lists = self._lists(release, say)
        diff = folder / store.DIFF
        diff.mkdir(mode=0o755)
        if recipe.debian:
            say(f"bootstrapping Debian {release}")
            self._debootstrap(recipe, diff)
        for name, text in recipe.files.items():
            (diff / name).parent.mkdir(parents=True, exist_ok=True)
            (diff / name).write_text(text)
        say(f"installing {', '.join(recipe.packages)}")
        versions = self._install(recipe, [each.diff for each in below], folder, lists)
        if recipe.wheels:
            self._add_wheels(recipe, diff / (recipe.wheels_in or PYTHON), folder / "wheels")
        for name, changes in recipe.patches.items():
            patch(diff / name, changes, say)
        for name, sha256 in recipe.programs.items():
            (place := diff / "usr/local/bin").mkdir(parents=True, exist_ok=True)
            shutil.copy(store.program(sha256), place / name)
        say("packing")
        archive.settle_times(diff, started_ns)
        packed = archive.pack(diff, folder / store.ARCHIVE)
        store.save(folder, packed, versions, release)
        say(f"built in {time.monotonic() - began:.0f} s, {units.binary(packed.size)}")

    def _lists(self, release: str, say: Say) -> Path:
        """Return the directory of apt's package lists for a release, updated once per run."""
        folder = store.home() / "apt" / release
        folder.mkdir(parents=True, exist_ok=True)
        with exclusive(folder / ".lock", seconds=LISTS_SECONDS):
            if folder not in self._fetched:
                say("updating the package lists")
                options = apt.private(folder, self._sources[release])
                run("apt-get", "--quiet", *options, "update", cure=apt.UNREACHABLE_CURE)
                self._fetched.add(folder)
        return folder / "lists"

    def _debootstrap(self, recipe: Recipe, root: Path) -> None:
        packages = store.home() / "apt" / "debootstrap"
        packages.mkdir(parents=True, exist_ok=True)
        command = [
            *_NAMESPACES,
            "--mount-proc",
            "debootstrap",
            "--variant=minbase",
            self._signed,
            f"--cache-dir={packages}",
            "--include=ca-certificates",
            str(recipe.debian),
            str(root),
            apt.mirror(),
        ]
        self._run(command, recipe, {})
        shutil.rmtree(root / "dev")  # Docker creates the device nodes; layers contain none
        (root / "dev").mkdir(mode=0o755)
        for of_this_machine in ("etc/hostname", "etc/resolv.conf"):
            (root / of_this_machine).write_text("")
        for name, code in store.programs().items():
            (root / name).write_bytes(code)
            (root / name).chmod(0o755)

    def _install(
        self, recipe: Recipe, below: list[Path], folder: Path, lists: Path
    ) -> dict[str, str]:
        """Run the install script, and return the versions of the recipe's packages."""
        root, work = folder / "root", folder / "work"
        debs = store.home() / "apt" / "packages" / recipe.name
        for each in (root, work, debs / "partial"):
            each.mkdir(parents=True, exist_ok=True)
        diff, versions = folder / store.DIFF, folder / "versions"
        settings = {
            "ROOT": str(root if below else diff),
            "LOWER": ":".join(map(str, reversed(below))),
            "UPPER": str(diff),
            "WORK": str(work),
            "ARCHIVES": str(debs),
            "LISTS": str(lists),
            "SOURCES": str(lists.parent / "sources.list"),
            "USERS": " ".join(f"{name}:{number}" for name, number in recipe.users.items()),
            "PACKAGES": " ".join(recipe.packages),
            "QUERIED": " ".join(sorted({*recipe.packages, recipe.main_package})),
            "VERSIONS": str(versions),
            "REMOVE": " ".join(recipe.remove),
        }
        command = [*_NAMESPACES, "--uts", "sh", "-c", _NAMELESS + store.script()]
        self._run(command, recipe, settings)
        found = dict(line.split(" ", 1) for line in versions.read_text().splitlines())
        for each in (root, work):
            shutil.rmtree(each)
        versions.unlink()
        return found

    def _add_wheels(self, recipe: Recipe, target: Path, wanted: Path) -> None:
        """Install the recipe's wheels with Bob's own pip, so that the image needs none."""
        lines = (f"{name} --hash=sha256:{digest}\n" for name, digest in recipe.wheels.items())
        wanted.write_text("".join(lines))
        command: list[str | Path] = [
            sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
            "--root-user-action=ignore", "--no-deps", "--no-compile", "--only-binary=:all:",
            "--ignore-requires-python", "--require-hashes", "--target", target,
            "--requirement", wanted,
        ]  # fmt: skip
        try:
            self._children.run(command, seconds=WHEEL_SECONDS)
        except ChildFailed as error:
            raise Permanent(
                f"image {recipe.name}: pip cannot download {', '.join(recipe.wheels)}: {error}",
                cure=f"Allow access to PyPI, or build the image on the workstation: bob images "
                f"build {recipe.name}",
            ) from error
        wanted.unlink()
        shutil.rmtree(target / "bin", ignore_errors=True)  # shebangs name the host's Python

    def _run(self, command: list[str], recipe: Recipe, settings: Mapping[str, str]) -> None:
        try:
            self._children.run(
                command, seconds=PROGRAM_SECONDS, env={**self._environment, **settings}
            )
        except ChildFailed as error:
            raise explain(recipe, error.message, error.output) from error


def explain(recipe: Recipe, said: str, whole: str = "") -> Permanent:
    """Translate a failed build command's output into an error with advice. Pure.

    `said` holds the last lines and `whole` the full output. Both are needed because dpkg continues
    after a failure, so the first error can be far from the end.
    """
    fault = _FAULT.search(whole)
    said = fault[0] if fault else said
    if unknown := _UNKNOWN.search(said):
        package = unknown.group(1) or unknown.group(2)
        return Permanent(
            f"images/{recipe.name}.yaml: packages: Debian has no package {package!r}",
            cure="Correct its name; `apt-cache search` finds it.",
        )
    if _FULL.search(said):
        return Permanent(f"image {recipe.name}: the disk is full", cure=ROOM_CURE)
    if _KILLED.search(said):
        return Permanent(
            f"image {recipe.name}: the build ran out of memory",
            cure="Free some memory on this machine, or build it on another one.",
        )
    return Permanent(f"building the image {recipe.name} failed: {said}", cure=apt.UNREACHABLE_CURE)
