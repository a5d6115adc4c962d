"""The release before as a program beside today's: its wheel, made from the history."""

from __future__ import annotations

import shutil
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from bob.clients.consul.dialect import ACL_NOT_FOUND
from bob.images import store
from bob.paths import cache_dir
from bob.toolchain import ensure_for_sandbox
from bob.toolchain.tools import SANDBOX_CONSUL
from tests import debian_python
from tests.lab.harness import Lab

ROOT = Path(__file__).parents[2]
COMMIT = "3098bedeea48172a97a43c1ffcbf862b040f10e1"
ZED_COMMIT = "a7111265561193e1cb535488663dca82ee3e1432"  # the first release with a cloud
LAST_COMMIT = "3fca52aaf2eb45bb6fa5292e0745d62060709b83"  # Epoxy, monitoring and VM backups


@dataclass(frozen=True)
class Released(Lab):
    """An operator who has the release before, with its own libraries, on Debian's Python."""

    packages: Path

    @property
    def environment(self) -> dict[str, str]:
        """Without the folder that the tests run in, which holds today's packages, and without
        today's images."""
        path = f"{self.packages}:{self.packages.with_name('libraries')}"
        own = {"PYTHONPATH": path, "PYTHONSAFEPATH": "1"}
        return super().environment | own | {"BOB_CACHE": str(self.packages.with_name("cache"))}

    def command(self, *words: str) -> list[str]:
        return [debian_python.PYTHON, "-m", "bob", *words]

    @property
    def inventory(self) -> Path:
        """Without the keys that the release does not know."""
        today = super().inventory
        content = yaml.safe_load(today.read_text())
        model = (self.packages / "inventory/model.py").read_text()
        for part, key in ((content, "size"), *((node, "disks") for node in content["nodes"])):
            if f"\n    {key}: " not in model:
                part.pop(key, None)
        today.write_text(yaml.safe_dump(content, sort_keys=False))
        return today


def unpacked(folder: Path, commit: str = COMMIT) -> Path:
    """The packages of the release, below `folder`."""
    asked = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True, timeout=60)
    if asked.returncode:
        pytest.fail(
            f"The release before (commit {commit[:7]}) is not in the history of {ROOT}. "
            f"Get all of it: git fetch --unshallow\n{asked.stderr.decode()}"
        )
    source, packages = folder / "source", folder / "packages"
    source.mkdir(parents=True)
    subprocess.run(["tar", "-xC", source], input=asked.stdout, check=True, timeout=60)
    if commit in (COMMIT, ZED_COMMIT):
        _adapt_toolchain(source)
    else:
        _share_toolchain(folder / "cache")
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel"]
    subprocess.run(build, cwd=source, check=True, capture_output=True, timeout=300)
    (wheel,) = (source / "dist").glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(packages)
    (folder / "libraries").symlink_to(debian_python.libraries(source / "requirements.lock"))
    return packages


def _share_toolchain(cache: Path) -> None:
    """Let an unmodified release find the binaries that this machine has built."""
    ensure_for_sandbox()
    cache.mkdir()
    (cache / "toolchain").symlink_to(cache_dir() / "toolchain")


def _adapt_toolchain(source: Path) -> None:
    """The release gets today's binaries, and never builds its own: its recipes fetch Go modules
    that are not open source. Where sandboxes run Consul 1.14, it learns that dialect, too."""
    tools = ensure_for_sandbox()
    binaries = source.parent / "binaries"
    binaries.mkdir()
    for tool in tools:
        (binaries / tool.name).symlink_to(tool.path)
    for recipe in source.glob("bob/toolchain/modules/*/go.*"):
        recipe.write_text("")  # `bob shellenv` hashes them
    edits = [
        ("resolve.py", "    quick: list[Source] = [Cached()]\n",
         f"    path = Path({str(binaries)!r})\n    quick: list[Source] = []\n"),
    ]  # fmt: skip
    if tools.consul.version == SANDBOX_CONSUL:
        edits += [
            ("consul_config.py", 'tokens["dns"]', 'tokens["default"]'),
            ("consul_config.py", 'config["server_rejoin_age_max"] = FOREVER', "pass"),
            ("acl.py", "TOKEN_ABSENT in refusal.message", f"{ACL_NOT_FOUND!r} in refusal.message"),
        ]
    for name, old, new in edits:
        (file,) = (each for each in (source / "bob").rglob(name) if old in each.read_text())
        file.write_text(file.read_text().replace(old, new))


def share_layers(release: Released) -> None:
    """Gives the release hard links to today's layers, so that it builds only those whose recipe
    has changed. Their keys cover the build script, which differs in a dpkg option for speed,
    and `kolla_start`, which differs in a limit that only Debian 13's Docker exceeds."""
    for name in (store.SCRIPT, *store.PROGRAMS.values()):
        shutil.copyfile(ROOT / "bob/images" / name, release.packages / "bob/images" / name)
    cache = Path(release.environment["BOB_CACHE"], "images")
    cache.mkdir(parents=True)
    for kept in (store.home() / name for name in ("layers", "disks")):
        if kept.is_dir():
            link = ["--link"] if kept.stat().st_dev == cache.stat().st_dev else []
            subprocess.run(["cp", "--archive", *link, kept, cache], check=True, timeout=900)
