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
    """What `parse` makes of a JSON file. Raises `InvalidSettings`."""
    try:
        return parse(json.loads(path.read_text(encoding="utf-8")))
    except KeyError as error:
        raise InvalidSettings(f"{path}: the key {error} is missing") from error
    except (OSError, TypeError, ValueError, AttributeError) as error:
        raise InvalidSettings(f"{path}: {error}") from error


def with_paths(body: dict[str, Any], *keys: str) -> dict[str, Any]:
    """The document with the values of these keys as paths."""
    return body | {key: Path(body[key]) for key in keys}


def token_in(path: Path) -> Callable[[], str]:
    """Reads a token at each use: Nomad rewrites the file when the token is rotated."""
    return lambda: path.read_text(encoding="utf-8").strip()


def secrets_directory() -> Path:
    """The task's secrets."""
    return Path(os.environ.get("NOMAD_SECRETS_DIR", "/secrets"))


def address_of(label: str) -> str:
    """HOST:PORT of one of the group's ports."""
    return os.environ[f"NOMAD_ADDR_{label}"]
