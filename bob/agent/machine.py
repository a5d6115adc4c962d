"""Access to the host's files and programs, through one class that tests can replace."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path, PurePath

from bob.errors import Temporary
from bob.machine.programs import NoProgram, attempt

SHOWN_WORDS = 6  # of a failed command
SHOWN_LINES, SHOWN_CHARACTERS = 3, 400  # from the end of its output


@dataclass(frozen=True)
class Ran:
    """A finished program's exit code, and its stdout and stderr combined."""

    code: int
    output: str


class Machine:
    """The local host, with its file system rooted at `root`."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def path(self, absolute: str | PurePath) -> Path:
        """Resolve an absolute host path against the root."""
        return self._root / PurePath(absolute).relative_to("/")

    def matching(self, pattern: str) -> list[str]:
        """Return the absolute paths that match a glob, like /etc/bob/*/agent.json."""
        found = self._root.glob(pattern.lstrip("/"))
        return [f"/{place.relative_to(self._root)}" for place in found]

    def is_container(self) -> bool:
        """Return whether the host is a container, sharing its kernel and clock with others."""
        return self.path("/run/systemd/container").exists()

    def run(self, *argv: str, timeout: float) -> Ran:
        """Run a program without checking its exit code. Raises `DeadlinePassed`."""
        try:
            ended = attempt(*argv, seconds=max(timeout, 0.1), one_stream=True)
        except NoProgram:
            return Ran(127, f"{argv[0]}: not found")
        return Ran(ended.code, ended.output.strip())

    def check_output(self, *argv: str, timeout: float) -> str:
        """Run a program and return its output. Raises `Temporary` if it fails."""
        ran = self.run(*argv, timeout=timeout)
        if ran.code:
            command = " ".join(argv[:SHOWN_WORDS])
            reason = " ".join(ran.output.splitlines()[-SHOWN_LINES:])[-SHOWN_CHARACTERS:]
            raise Temporary(f"{command}: exit status {ran.code}: {reason}", cure="See: bob doctor")
        return ran.output
