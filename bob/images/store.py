"""The cache of built layers.

Each directory `<cache>/images/layers/<name>/<key>` holds:

- `diff`: the content, used as a lower directory by later layers
- `layer.tar.gz`: the archive that is pushed to registries
- `layer.json`: the record that marks the layer as complete

The key is derived from the recipe and the digest of the layer below, so a layer is only ever used
on the base it was built on. `<cache>/images/apt` holds package lists and packages.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cache
from importlib import resources
from pathlib import Path

from bob import paths
from bob.errors import UsageError
from bob.images.archive import Packed
from bob.images.model import Recipe
from bob.machine import apt

FORMAT = 1  # part of every key; increment it when the way layers are built changes
RECORD, ARCHIVE, DIFF = "layer.json", "layer.tar.gz", "diff"
SCRIPT = "layer.sh"
KEY_LENGTH = 16
FIRST_DEBIAN = "bookworm"  # assumed for records without a release
# Programs installed in every from-scratch image: path in the image -> source in this package.
PROGRAMS = {
    "usr/local/bin/kolla_set_configs": "kolla/set_configs.py",
    "usr/local/bin/kolla_start": "kolla/start.py",
}


@dataclass(frozen=True)
class Layer:
    """A cached layer. `versions` maps packages to their installed versions."""

    name: str
    folder: Path
    packed: Packed
    versions: Mapping[str, str]

    @property
    def archive(self) -> Path:
        """The compressed tar archive."""
        return self.folder / ARCHIVE

    @property
    def built(self) -> float:
        """The build time (Unix time)."""
        return (self.folder / RECORD).stat().st_mtime

    @property
    def diff(self) -> Path:
        """The directory with the unpacked content."""
        return self.folder / DIFF


def home() -> Path:
    """Return the root directory of the image cache."""
    return paths.cache_dir() / "images"


def program(sha256: str) -> Path:
    """Return where a recipe's program must be before a build."""
    return home() / "programs" / sha256


def folder_of(recipe: Recipe, below: Layer | None, bundle: Path | None = None) -> Path:
    """Return a layer's directory in the cache or in an offline bundle. It may not exist."""
    return (bundle or home()) / "layers" / recipe.name / _key(recipe, below)


def save(folder: Path, packed: Packed, versions: Mapping[str, str], debian: str) -> None:
    """Write the record that completes a layer."""
    record = {"packed": asdict(packed), "versions": dict(versions), "debian": debian}
    (folder / RECORD).write_text(json.dumps(record, indent=1) + "\n")


def superseded(target: Path, debian: str) -> list[Path]:
    """List the other builds of `target` for this Debian release, plus any damaged ones."""

    def release_of(folder: Path) -> str:
        try:
            return str(json.loads((folder / RECORD).read_text()).get("debian", FIRST_DEBIAN))
        except (OSError, ValueError):
            return debian

    others = set(target.parent.glob("[0-9a-f]" * KEY_LENGTH)) - {target}
    return [each for each in others if release_of(each) == debian]


def find(recipe: Recipe, below: Layer | None, bundle: Path | None = None) -> Layer | None:
    """Return the layer of `recipe` on top of `below`, or None if it has not been built."""
    folder = folder_of(recipe, below, bundle)
    try:
        record = json.loads((folder / RECORD).read_text())
    except FileNotFoundError:
        return None
    return Layer(recipe.name, folder, Packed(**record["packed"]), record["versions"])


def built(chain: Sequence[Recipe], bundle: Path | None = None) -> tuple[Layer, ...] | None:
    """Return an image's layers from the bottom up, or None if any is missing."""
    layers: list[Layer] = []
    for recipe in chain:
        layer = find(recipe, layers[-1] if layers else None, bundle)
        if layer is None:
            return None
        layers.append(layer)
    return tuple(layers)


def available(chain: Sequence[Recipe]) -> tuple[Layer, ...] | None:
    """Return the newest build in the cache or a bundle. Bundled layers have no `diff`."""
    found = (built(chain, place) for place in (None, *paths.bundles()))
    return max(filter(None, found), key=lambda layers: layers[-1].built, default=None)


def needed(chain: Sequence[Recipe]) -> tuple[Layer, ...]:
    """Return the newest build, like `available`, but raise `UsageError` if there is none."""
    layers = available(chain)
    if layers is None:
        name = chain[-1].name
        raise UsageError(f"image {name} has not been built", cure=f"bob images build {name}")
    return layers


def programs() -> dict[str, bytes]:
    """Return the Kolla entry-point programs, keyed by their path in an image."""
    package = resources.files("bob.images")
    return {path: (package / source).read_bytes() for path, source in PROGRAMS.items()}


def script() -> str:
    """Return the shell script that installs a layer's content."""
    return (resources.files("bob.images") / SCRIPT).read_text(encoding="utf-8")


def _key(recipe: Recipe, below: Layer | None) -> str:
    unseen = {"title", "also", "user", "version_of"}
    # These fields count only when set, so that layers that predate them keep their keys.
    unseen |= {
        name for name in ("wheels", "wheels_in", "patches", "programs") if not getattr(recipe, name)
    }
    made_of = recipe.model_dump(mode="json", exclude=unseen)
    parts = [made_of, below.packed.digest if below else None, apt.architecture(), _tools()]
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:KEY_LENGTH]


@cache
def _tools() -> list[str]:
    """Return the fingerprints of the build tooling, which also affects a layer's content."""
    texts = {name: hashlib.sha256(code).hexdigest() for name, code in programs().items()}
    return [str(FORMAT), hashlib.sha256(script().encode()).hexdigest(), json.dumps(texts)]
