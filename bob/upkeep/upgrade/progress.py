"""The backup and the progress of `bob upgrade --all`, in a private directory on the workstation.

They are not in Consul, because the backup must outlive the cluster. Every stage is idempotent, so
losing the progress only costs time.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from bob import paths
from bob.operations.record import new_id
from bob.state.operator_context import Context
from bob.upkeep.backup.run import back_up

PROGRESS, BACKUP, PASSPHRASE = "unfinished.json", "cluster.backup", "passphrase"


def home(cluster: str) -> Path:
    """Return the directory that has a subdirectory for each upgrade of a cluster."""
    return paths.private_folder(paths.state_dir() / "upgrades" / cluster)


@dataclass
class Progress:
    """One upgrade. `goal` identifies the cluster and the versions, and `done` lists stages."""

    directory: Path
    goal: str
    done: list[str] = field(default_factory=list)

    @classmethod
    def load(cls, cluster: str, goal: str) -> Progress:
        """Return the unfinished upgrade with this goal, or else a new one."""
        parent = home(cluster)
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = json.loads((parent / PROGRESS).read_bytes())
            if saved["goal"] == goal and (parent / saved["id"] / BACKUP).is_file():
                return cls(parent / saved["id"], goal, list(saved["done"]))
        return cls(parent / new_id(), goal)

    def back_up(self, context: Context, say: Callable[[str], None]) -> None:
        """Write a backup and its generated passphrase.

        The cluster's directory has the same secrets in clear, so a prompt would protect nothing.
        """
        passphrase = secrets.token_urlsafe(32).encode()
        paths.write_private(paths.private_folder(self.directory) / PASSPHRASE, passphrase)
        back_up(context, self.directory / BACKUP, passphrase, say)

    def record(self, stage: str) -> None:
        """Record a stage as done."""
        self.done.append(stage)
        saved = {"id": self.directory.name, "goal": self.goal, "done": self.done}
        paths.write_private(self.directory.with_name(PROGRESS), json.dumps(saved).encode())

    def finish(self) -> None:
        """End the upgrade, so that the next one takes a new backup."""
        self.directory.with_name(PROGRESS).unlink(missing_ok=True)
