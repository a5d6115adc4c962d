"""How soon a database on three nodes takes writes again: all killed, and the writer's node lost.

The same servers are also brought back in the order of kolla-ansible's `mariadb-recovery`, without
the time that Ansible itself takes: ask every node how far its data is, begin with the newest.
Figures are printed next to their goals. A busy machine is slower: the load is printed, too.
"""

from __future__ import annotations

import os
import re
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from galera_bootstrap.facts import recovered
from galera_bootstrap.files import PROGRAM
from tests.contract.galera_bootstrap.site import PORT, Site, Writer
from tests.contract.hosts import NAMES

ROUNDS = 3
PATIENCE = 180.0
POWER_GOAL, WRITER_GOAL = 10.0, 4.0


def main() -> None:
    """Print every figure."""
    with tempfile.TemporaryDirectory(prefix="bob-bench-") as folder, Site(Path(folder)) as site:
        site.power_on()
        site.wait_for()
        lost = [writer_lost(site) for _ in range(ROUNDS)]
        own = [all_killed(site, site.power_on) for _ in range(ROUNDS)]
        theirs = [all_killed(site, lambda: by_hand(site)) for _ in range(ROUNDS)]
    load = os.getloadavg()[0]
    print(f"writer's node lost -> writes go on: {told(lost)} (goal {WRITER_GOAL:.0f} s)")
    print(f"all killed and started -> writes: {told(own)} (goal {POWER_GOAL:.0f} s)")
    ratio = statistics.median(own) / statistics.median(theirs)
    print(f"the same in kolla-ansible's order: {told(theirs)}; ratio {ratio:.1f}; load {load:.1f}")


def told(seconds: list[float]) -> str:
    """All figures of some rounds."""
    return ", ".join(f"{each:.1f}" for each in seconds) + " s"


def until_written(site: Site) -> float:
    """Seconds until a row is acknowledged by anybody."""
    writer, began = Writer(site), time.monotonic()
    writer.start()
    while not writer.acknowledged:
        assert time.monotonic() - began < PATIENCE, site.told()
        time.sleep(0.02)
    took = time.monotonic() - began
    writer.end()
    return took


def writer_lost(site: Site) -> float:
    """The node that takes writes loses its power."""
    first = site.wait_for()
    site.power_off(first)
    took = until_written(site)
    site.power_on(first)
    site.wait_for()
    return took


def all_killed(site: Site, back: Callable[[], None]) -> float:
    """All nodes lose their power in the same moment, and `back` brings them back."""
    site.wait_for()
    site.power_off()
    began = time.monotonic()
    back()
    took = time.monotonic() - began + until_written(site)
    if site.serving() != [*NAMES]:  # begun by hand: the programs take it over
        site.power_off()
        site.power_on()
    site.wait_for(seconds=PATIENCE)
    return took


def by_hand(site: Site) -> None:
    """What an operator's play does on the same nodes."""
    command = " ".join([*PROGRAM, f"--port={PORT}", "--socket=/run/mysqld/mysqld.sock"])
    log = {name: site.folder / f"{name}.log" for name in NAMES}
    sizes = {name: path.stat().st_size for name, path in log.items()}
    site.power_on(
        program=f"{command} --wsrep-cluster-address=gcomm:// --wsrep-recover --disable-log-error"
    )
    numbers = {}
    for name in NAMES:
        process = site.nodes[name].process
        assert process
        process.wait(PATIENCE)
        site.nodes[name].process = None
        found = recovered(log[name].read_bytes()[sizes[name] :])
        assert found, f"{name} does not say how far it is"
        numbers[name] = found.number
    first = max(NAMES, key=lambda name: numbers[name])
    state = site.nodes[first].data / "grastate.dat"
    text = re.sub(r"safe_to_bootstrap:.*", "safe_to_bootstrap: 1", state.read_text())
    state.write_text(text)
    address = site.nodes[first].address
    site.power_on(
        first,
        program=f"{command} --wsrep-new-cluster --wsrep-cluster-address=gcomm:// "
        f"--wsrep-cluster-name=test --wsrep-node-address={address} "
        f"--wsrep-provider-options=gmcast.listen_addr=tcp://{address}:4567",
    )


if __name__ == "__main__":
    main()
