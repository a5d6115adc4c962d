"""The damage that a real power cut does to files that were not synced.

Emulated hosts share the machine's page cache, so cutting their power loses nothing by itself.
"""

from __future__ import annotations

import os
import random
from pathlib import Path

PAGE = 4096


def tear(file: Path, dice: random.Random) -> str:
    """Truncate the file or zero some of its pages.

    Returns what was done; "" for a file that is missing or has nothing to lose.
    """
    if not file.is_file() or (size := file.stat().st_size) == 0:
        return ""
    if dice.random() < 0.3:
        length = dice.choice((0, dice.randrange(size)))
        os.truncate(file, length)
        return f"{file.name} cut to {length} bytes"
    with file.open("r+b") as torn:
        written = [at for at in range(0, size, PAGE) if any(torn.read(PAGE))]
        lost = dice.sample(written, min(len(written), dice.choice((1, 3, 50))))
        for at in lost:
            torn.seek(at)
            torn.write(bytes(min(PAGE, size - at)))
    return f"{len(lost)} pages of {file.name} zeroed" if lost else ""
