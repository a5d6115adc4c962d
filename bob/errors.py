"""Bob's exceptions. Each carries an exit code and an optional hint for the operator.

BobError                 1  failure
├── UsageError           2  invalid command line or inventory
├── PreflightRefused     3  preflight checks failed; nothing was changed
│   └── NotYet           3  the checks may pass within seconds
├── ScopeHeld            5  another operation holds the scope
│   └── Stalled          5  that operation is waiting for an operator
├── GuardRefused         6  quorum, spread or data would be at risk
├── DeadlinePassed       7  a wait timed out
├── Unfinished           8  recorded, but not finished
├── Degraded             9  `status` or `doctor` found a problem
├── Temporary            1  retry after `delay` seconds
├── Permanent            1  retrying cannot help
├── Conflict             1  the record was changed concurrently; read it again
└── LockLost             1  leadership was lost; stop and re-read
"""

from __future__ import annotations

from typing import ClassVar

CHANGES_PENDING = 4
INTERRUPTED = 130


class BobError(Exception):
    """An expected failure. `cure` is one sentence for the operator: what to do now."""

    exit_code: ClassVar[int] = 1

    def __init__(self, message: str, *, cure: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.cure = cure

    def __str__(self) -> str:
        return self.message


class UsageError(BobError):
    """The command line or a file given by the operator is wrong."""

    exit_code = 2


class PreflightRefused(BobError):
    """The hosts failed the operation's preflight checks. Nothing was changed."""

    exit_code = 3


class NotYet(PreflightRefused):
    """A preflight failure that may clear within seconds, so the check is worth retrying."""


class ScopeHeld(BobError):
    """Another operation is active on the same scope."""

    exit_code = 5


class Stalled(ScopeHeld):
    """The scope is held by a paused or failed operation. Only an operator can unblock it."""


class GuardRefused(BobError):
    """A safety check (quorum, spread, data) refused. Override it by name with `--accept`."""

    exit_code = 6


class DeadlinePassed(BobError):
    """A condition did not become true in time."""

    exit_code = 7


class Unfinished(BobError):
    """The operation is recorded and can be continued, but it is not done."""

    exit_code = 8


class Degraded(BobError):
    """The cluster works, but something in it needs attention."""

    exit_code = 9


class Temporary(BobError):
    """A transient failure. `delay` is the number of seconds to wait before retrying."""

    def __init__(self, message: str, *, cure: str = "", delay: float = 1.0) -> None:
        super().__init__(message, cure=cure)
        self.delay = delay


class Permanent(BobError):
    """A failure that retrying cannot fix."""


class Conflict(BobError):
    """Another writer has changed the record since it was read."""


class LockLost(BobError):
    """The leader lock was lost: stop all work and re-read the state."""
