"""Adds a cluster to a user's kubeconfig, and keeps what else is in it."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import yaml

from bob.errors import UsageError
from sidecars.runtime.files import write_durably

LISTS = "clusters", "users", "contexts"
CURE = "Choose another with --file."


def default_file() -> Path:
    """Return the file that kubectl reads first."""
    named = filter(None, os.environ.get("KUBECONFIG", "").split(os.pathsep))
    return Path(next(named, "~/.kube/config")).expanduser()


def read(file: Path) -> dict[str, Any]:
    """Read a kubeconfig that may be missing. Errors never quote it."""
    try:
        found = dict(
            (yaml.safe_load(file.read_bytes()) if file.exists() else None) or {"kind": "Config"}
        )
        if found["kind"] == "Config" and all(
            e["name"] for key in LISTS for e in found.get(key) or ()
        ):
            return found
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}", cure=CURE) from None
    except (yaml.YAMLError, KeyError, TypeError, ValueError):
        pass
    raise UsageError(f"{file} is not a kubeconfig", cure=CURE)


def merge(file: Path, text: str) -> str:
    """Add or replace the one context in `text`, make it the current one, and return its name."""
    known, new = read(file), yaml.safe_load(text)
    name: str = new["current-context"]
    for key in LISTS:
        old = known.get(key) or []
        others = [each for each in old if each["name"] != name]
        # A context may have gained a namespace.
        new[key] = old if key == "contexts" and others != old else [*others, *new[key]]
    try:
        file.parent.mkdir(0o700, parents=True, exist_ok=True)
        write_durably(file.resolve(), yaml.safe_dump(known | new), 0o600)
    except OSError as error:
        raise UsageError(f"cannot write {file}: {error.strerror}", cure=CURE) from None
    return name
