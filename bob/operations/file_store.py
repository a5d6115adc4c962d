"""A local operation store, used by `bob init` before a cluster exists.

<directory>/<id>.json      {"version": 3, "operation": {…}}   replaced atomically
<directory>/active.json    {scope: id}
<directory>/lock           flock held during each change; released if the process dies

`alone` prevents two commands on one workstation from working on all hosts of a cluster at once.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bob.errors import Conflict, ScopeHeld
from bob.operations.record import FINISHED, Operation
from bob.paths import exclusive, locked, private_folder, write_private


class FileStore:
    """A `Store` in a directory, safe against crashes and concurrent processes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        private_folder(folder)

    def create(self, operation: Operation) -> int:
        with locked(self.folder):
            active = self._active()
            for scope in operation.scopes:
                if scope in active:
                    raise ScopeHeld(
                        f"{scope} is held by operation {active[scope]}",
                        cure="Wait for it, or resume it with the command that started it.",
                    )
            self._put(operation, 1)
            self._put_active({**active, **dict.fromkeys(operation.scopes, operation.id)})
            return 1

    def read(self, operation_id: str) -> tuple[Operation, int]:
        try:
            document = json.loads(self._path(operation_id).read_text())
        except FileNotFoundError:
            raise KeyError(operation_id) from None
        return Operation.model_validate(document["operation"]), int(document["version"])

    def write(self, operation: Operation, version: int) -> int:
        with locked(self.folder):
            _, stored = self.read(operation.id)
            if stored != version:
                raise Conflict(f"operation {operation.id} is at version {stored}, not {version}")
            self._put(operation, version + 1)
            if operation.state in FINISHED:
                self._put_active(self._active())
            return version + 1

    def active(self, scope: str) -> str | None:
        return self._active().get(scope)

    def list(self) -> list[Operation]:
        names = sorted(p.stem for p in self.folder.glob("*.json") if p.stem != "active")
        return [self.read(name)[0] for name in names]

    def _path(self, operation_id: str) -> Path:
        return self.folder / f"{operation_id}.json"

    def _put(self, operation: Operation, version: int) -> None:
        document = {"version": version, "operation": operation.model_dump(mode="json")}
        write_private(self._path(operation.id), json.dumps(document, indent=2).encode())

    def _active(self) -> dict[str, str]:
        """Map each locked scope to the id of the operation that holds it."""
        path = self.folder / "active.json"
        found: dict[str, str] = json.loads(path.read_text()) if path.exists() else {}
        return {scope: holder for scope, holder in found.items() if self._holds(holder)}

    def _holds(self, holder: str) -> bool:
        """Return whether the operation still holds its scopes.

        A crash can leave entries for an operation whose record is missing or finished.
        """
        try:
            return self.read(holder)[0].state not in FINISHED
        except KeyError:
            return False

    def _put_active(self, active: dict[str, str]) -> None:
        write_private(self.folder / "active.json", json.dumps(active, indent=2).encode())


@contextmanager
def alone(folder: Path, cluster: str) -> Iterator[None]:
    """Hold the workstation's lock for cluster-wide commands, or raise `ScopeHeld`.

    The kernel releases the lock when the process exits.
    """
    with exclusive(
        folder / "init.lock",
        seconds=0,
        holder=f"another bob init, upgrade, reset, restore or recover-quorum is running for "
        f"{cluster} on this workstation",
        cure="Wait for it; the same command then shows what is left to do.",
    ):
        yield
