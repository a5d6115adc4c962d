"""Random outages of three real database servers while a client writes: `make campaign ONLY=galera`.

    campaign.py N [FIRST]

Each seed is a schedule of accidents, often several at once, after which everything returns. A line
for each says how long it took until all three served again. The last lines say what was lost of
what the database had acknowledged, whether two groups could write at once, and whether all copies
were equal: the program ends with 1 unless nothing was.
"""

from __future__ import annotations

import random
import signal
import sys
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

from tests.contract.galera_bootstrap.site import Site, Writer
from tests.contract.hosts import NAMES

PAUSES = (0.0, 0.5, 2.0, 6.0, 20.0)
ROW_SECONDS = 0.2  # each row is a new client, and the servers need the processor, too
WHOLE_SECONDS = 600.0


@dataclass
class Found:
    """What a campaign has shown so far."""

    lost: int = 0
    several: int = 0
    unequal: int = 0
    seconds: list[float] = field(default_factory=list)

    def __str__(self) -> str:
        ordered = sorted(self.seconds) or [0.0]
        middle, last = ordered[len(ordered) // 2], ordered[-1]
        return (
            f"{len(self.seconds)} schedules. Acknowledged rows lost: {self.lost}. "
            f"Two groups could write: {self.several} times. Unequal copies: {self.unequal} times. "
            f"All three served again after {middle:.0f} s (median), {last:.0f} s at most."
        )


def accident(site: Site, dice: random.Random) -> str:
    """Break something, or bring something back; what it was."""
    name = dice.choice(NAMES)
    node = site.nodes[name]
    match dice.randint(0, 6):
        case 0 | 1 if node.process:
            site.power_off(name)
            return f"{name} off"
        case 2:
            site.power_off()
            return "all off"
        case 3:
            site.cut(name)
            return f"{name} cut off"
        case 4:
            site.cut(name, lost=False)
            return f"{name} connected"
        case 5:
            site.consul_answers(dice.random() < 0.5)
            return "Consul stops or goes on"
        case _ if node.process is None:
            site.power_on(name)
            return f"{name} on"
    return "nothing"


def play(site: Site, seed: int, found: Found) -> str:
    """One schedule; what happened in it."""
    dice = random.Random(seed)
    writer = Writer(site, ROW_SECONDS)
    writer.start()
    writer.ended.wait(2.0)
    story = []
    for _ in range(dice.randint(1, 6)):
        story.append(accident(site, dice))
        writer.ended.wait(dice.choice(PAUSES))
        if len(site.writers()) > 1:
            components = site.components()
            story.append(f"(two in charge, in {components} group that can write)")
            found.several += components > 1
    site.consul_answers(True)
    for name in NAMES:
        site.cut(name, lost=False)
        if site.nodes[name].process is None:
            site.power_on(name)
        writer.ended.wait(dice.choice(PAUSES[:3]))
    began = time.monotonic()
    site.wait_for(seconds=WHOLE_SECONDS)
    found.seconds.append(time.monotonic() - began)
    acknowledged = writer.end()
    copies = [site.rows(name) for name in NAMES]
    found.lost += len(acknowledged - set.intersection(*copies))
    found.unequal += any(copy != copies[0] for copy in copies)
    return f"{', '.join(story)}: {len(acknowledged)} rows, whole after {found.seconds[-1]:.0f} s"


def main(count: int, first: int) -> int:
    """Play `count` schedules; the exit code."""
    found = Found()
    with tempfile.TemporaryDirectory(prefix="bob-galera-") as folder, Site(Path(folder)) as site:
        site.power_on()
        site.wait_for()
        try:
            for seed in range(first, first + count):
                sys.stdout.write(f"{seed}: {play(site, seed, found)}\n")
                sys.stdout.flush()
        except AssertionError as error:
            sys.stdout.write(f"{seed}: NOT WHOLE AGAIN: {error}\n")
            return 1
        finally:  # also when somebody ends it
            sys.stdout.write(f"{found}\n")
            sys.stdout.flush()
    return int(bool(found.lost or found.several or found.unequal))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    sys.exit(main(int(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else 0))
