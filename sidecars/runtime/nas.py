"""Where hosts mount an attached NFS export, and Bob's directories on it."""

from __future__ import annotations

from pathlib import Path

MOUNTS = Path("/srv/bob-nas")  # outside every directory that `bob reset` deletes
INSTANCES, IMAGES, VOLUMES = "instances", "images", "volumes"


def home(name: str) -> Path:
    """Return Bob's directory on an export. It exists only while that is mounted."""
    return MOUNTS / name / "bob"
