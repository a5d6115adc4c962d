"""faults.json: the active faults, in order of injection.

The file is a list of {id, kind, target, arguments, since}. It is replaced atomically, so readers
need no lock. Hold the lock when changing the file or any fault.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import os
from collections.abc import Iterator, Sequence
from typing import Any

from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from bob.errors import BobError, DeadlinePassed
from bob.paths import exclusive
from bob.sandbox.faults import registry
from bob.sandbox.faults.base import Fault
from bob.sandbox.record import Sandbox

LOCK_SECONDS = 60.0  # a power cycle with a hanging BMC is the longest thing done under the lock


class Record(BaseModel):
    """One entry in faults.json."""

    model_config = ConfigDict(frozen=True)

    id: str
    kind: str
    target: str
    arguments: dict[str, Any]
    since: str
    """The time of injection, in ISO 8601 UTC."""

    @classmethod
    def of(cls, fault: Fault) -> Record:
        """Create the record for a fault that starts now."""
        now = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
        return cls(
            id=fault.id,
            kind=fault.kind,
            target=" ".join(fault.target),
            arguments=fault.arguments(),
            since=now,
        )

    def fault(self) -> Fault:
        """Reconstruct the recorded fault."""
        return registry.make(self.kind, self.arguments)


_LIST = TypeAdapter(list[Record])


def read(sandbox: Sandbox) -> list[Record]:
    """Return the recorded faults, oldest first."""
    try:
        return _LIST.validate_json(sandbox.layout.faults.read_bytes())
    except FileNotFoundError:
        return []
    except ValidationError as error:
        raise BobError(
            f"{sandbox.layout.faults} is damaged: {error.errors(include_url=False)[0]['msg']}",
            cure=f"Take the sandbox down and up again: bob sandbox down --name {sandbox.name}",
        ) from error


def write(sandbox: Sandbox, records: Sequence[Record]) -> None:
    """Replace faults.json atomically, after syncing the new content to disk."""
    new = sandbox.layout.faults.with_suffix(".new")
    with new.open("w") as file:
        json.dump([record.model_dump() for record in records], file, indent=2)
        file.flush()
        os.fsync(file.fileno())
    new.replace(sandbox.layout.faults)


@contextlib.contextmanager
def locked(sandbox: Sandbox) -> Iterator[None]:
    """Hold the exclusive lock for changing a sandbox's faults."""
    with exclusive(
        sandbox.layout.faults.with_suffix(".lock"),
        seconds=LOCK_SECONDS,
        holder=f"another command is changing the faults of sandbox {sandbox.name!r}",
        error=DeadlinePassed,
    ):
        yield
