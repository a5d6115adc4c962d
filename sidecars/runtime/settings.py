"""What a job passes to its sidecar: a JSON file, and Nomad's environment."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

Settings = TypeVar("Settings")


class InvalidSettings(ValueError):
    """A settings file is missing or wrong. The message names the file."""


def load(path: Path, parse: Callable[[dict[str, Any]], Settings]) -> Settings:
    """Read a JSON file and convert it with `parse`. Raises `InvalidSettings`."""
    try:
        return parse(json.loads(path.read_text(encoding="utf-8")))
    except KeyError as error:
        raise InvalidSettings(f"{path}: the key {error} is missing") from error
    except (OSError, TypeError, ValueError, AttributeError) as error:
        raise InvalidSettings(f"{path}: {error}") from error


def with_paths(body: dict[str, Any], *keys: str) -> dict[str, Any]:
    """Return a copy of the document with the values of these keys converted to paths."""
    return body | {key: Path(body[key]) for key in keys}


def token_in(path: Path) -> Callable[[], str]:
    """Return a function that rereads the token, as Nomad rewrites the file on rotation."""
    return lambda: path.read_text(encoding="utf-8").strip()


def secrets_directory() -> Path:
    """Return the task's secrets directory."""
    return Path(os.environ.get("NOMAD_SECRETS_DIR", "/secrets"))


def address_of(label: str) -> str:
    """Return HOST:PORT for one of the task group's port labels."""
    return os.environ[f"NOMAD_ADDR_{label}"]
