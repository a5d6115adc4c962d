"""The host below the tasks: its files and its programs, in one place that tests replace."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path, PurePath

from bob.errors import Temporary
from bob.machine.programs import NoProgram, attempt

SHOWN_WORDS = 6  # of a failed command
SHOWN_LINES, SHOWN_CHARACTERS = 3, 400  # from the end of its output


@dataclass(frozen=True)
class Ran:
    """What a program left behind; `output` is both of its streams."""

    code: int
    output: str


class Machine:
    """This host. `root` is where its file system begins."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def path(self, absolute: str | PurePath) -> Path:
        """A file of this host."""
        return self._root / PurePath(absolute).relative_to("/")

    def matching(self, pattern: str) -> list[str]:
        """Absolute paths of the files that match a pattern, like /etc/bob/*/agent.json."""
        found = self._root.glob(pattern.lstrip("/"))
        return [f"/{place.relative_to(self._root)}" for place in found]

    def is_container(self) -> bool:
        """Whether it shares its kernel and its clock with other hosts."""
        return self.path("/run/systemd/container").exists()

    def run(self, *argv: str, timeout: float) -> Ran:
        """Run a program to its end, whatever its exit code. Raises `DeadlinePassed`."""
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
