"""What the console's worker processes share: their progress lines and their last error."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bob.alerts.model import one_line
from bob.errors import BobError
from bob.machine.caching import Say
from bob.waiting import Deadline

LINE, PROGRESS_SECONDS = 1000, 5.0


@contextmanager
def reporting() -> Iterator[Say]:
    """Yield a function that prints progress. A `BobError` exits with its text on stderr."""
    last, pause = "", Deadline(0)

    def say(text: str) -> None:
        nonlocal last, pause
        is_progress = re.search(r"[0-9] [KMGT]?i?B$", text) and text.split()[:1] == last.split()[:1]
        if text != last and (pause.passed() or not is_progress):
            last, pause = text, Deadline(PROGRESS_SECONDS)
            sys.stdout.write(one_line(text, LINE) + "\n")
            sys.stdout.flush()

    try:
        yield say
    except BobError as error:
        sys.exit(one_line(f"{error.message.rstrip('.')}. {error.cure}".strip(), LINE))
