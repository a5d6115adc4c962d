"""What idle quorum queues cost each of three real RabbitMQ brokers.

python -m tests.bench.queues [COUNT]
"""

import os
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.contract.sidecars.rabbitmq.site import Site, server_below

WINDOW = 60  # one tick of each queue


def idle(site):
    """Return a broker's mean MiB, and its percent of a core."""
    files = [Path(f"/proc/{server_below(n.process.pid)}/stat") for n in site.nodes.values()]

    def mean(*fields):
        return sum(int(file.read_text().split()[n]) for file in files for n in fields) / len(files)

    before = mean(13, 14)
    time.sleep(WINDOW)
    seconds = (mean(13, 14) - before) / os.sysconf("SC_CLK_TCK")
    return mean(23) * os.sysconf("SC_PAGESIZE") / 2**20, 100 * seconds / WINDOW


def main(count=1500):
    with TemporaryDirectory() as directory, Site(Path(directory)) as site:
        site.power_on()
        site.wait_for()
        print("no queue: {:.0f} MiB, {:.1f} % of a core".format(*idle(site)), flush=True)
        for node in site.nodes.values():
            assert site.client("declare", node.address, str(count // 3)).wait(1800) == 0
        print("{} queues: {:.0f} MiB, {:.1f} % of a core".format(count, *idle(site)))
        assert len(site.serving()) == len(site.nodes), site.told()


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
