"""Power cuts of all hosts with torn files, under load: `make campaign ONLY=power-cuts`.

    power_cuts.py mariadb|rabbitmq N [FIRST]

Exits with 1 when an acknowledged write is lost, or the service does not return by itself.
"""

from __future__ import annotations

import random
import signal
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from bob.waiting import wait_for
from tests.contract.galera_bootstrap import site as galera
from tests.contract.hosts import NAMES
from tests.contract.sidecars.rabbitmq import site as rabbitmq

WRITES = 20
SECONDS = 600.0


def cut_database(site: galera.Site, seed: int) -> tuple[str, set[int]]:
    """What was torn, and the acknowledged rows that a node lacks afterwards."""
    writer = galera.Writer(site)
    writer.start()
    wait_for(lambda: len(writer.acknowledged) >= WRITES, what="writes", deadline=SECONDS)
    site.power_off()
    acknowledged = writer.end()
    torn = _tear(site, seed)
    site.power_on()
    site.wait_for(seconds=SECONDS)
    return torn, acknowledged - set.intersection(*(site.rows(name) for name in NAMES))


def cut_queue(
    site: rabbitmq.Site, seed: int, ruined: Sequence[str] = (), writes: int = 5 * WRITES
) -> tuple[str, set[int]]:
    """What was torn, and the confirmed messages that the queue lacks afterwards.

    RabbitMQ registers a new queue on disk half a second late, so by default it writes for longer.
    """
    address = site.nodes[NAMES[seed % len(NAMES)]].address
    with site.client("publish", address, str(seed * 10**6)) as publisher:
        confirmed = {int(publisher.stdout.readline()) for _ in range(writes)}
        site.power_off()
        publisher.kill()
        confirmed |= set(map(int, publisher.stdout))
    torn = _tear(site, seed)
    for name in ruined:
        site.ruin(name)
    site.power_on()
    site.wait_for(SECONDS)
    found: set[int] = set()

    def drained() -> bool:
        with site.client("drain", address) as consumer:
            found.update(map(int, consumer.stdout))
        return consumer.returncode == 0

    wait_for(drained, what="the queue answers", deadline=SECONDS / 4, interval=2)
    return torn, confirmed - found


def _tear(site: galera.Site | rabbitmq.Site, seed: int) -> str:
    dice = random.Random(seed)
    return "; ".join(f"{name}: {site.tear(name, dice) or 'intact'}" for name in NAMES)


def main(service: str, count: int, first: int) -> int:
    kind, cut = (galera.Site, cut_database) if service == "mariadb" else (rabbitmq.Site, cut_queue)
    lost = 0
    with tempfile.TemporaryDirectory(prefix="bob-cuts-") as folder, kind(Path(folder)) as site:
        site.power_on()
        site.wait_for()
        for seed in range(first, first + count):
            began = time.monotonic()
            torn, missing = cut(site, seed)
            lost += len(missing)
            print(
                f"{seed}: {torn}: {len(missing)} lost, {time.monotonic() - began:.0f} s", flush=True
            )
        failed = sum(
            log.read_bytes().count(b"the server ended with") for log in site.folder.glob("n*.log")
        )
    print(f"{service}: {count} power cuts, {failed} failed starts, {lost} acknowledged writes lost")
    return int(bool(lost))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    sys.exit(main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]) if len(sys.argv) > 3 else 0))
