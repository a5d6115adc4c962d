"""Two relays and three stores on loopback: simulated hosts, a 30-day graph, and a full copy.

python -m tests.bench.metrics_store
"""

import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

from bob import toolchain
from healthcheck.metrics.part import SECONDS
from sidecars.runtime.influx import Metric
from tests.bench.idle import HERTZ
from tests.contract.clients.loopback_agents import consul_agent, ready_consul
from tests.contract.monitoring.site import running

SIZES = (30, 100, 300)
SERIES, FIELDS = 50, 10  # of a host with 30 VMs
HOURS = 30 * 24


def point(measurement, at, **tags):
    return Metric(measurement, {f"f{n}": 100 * random.random() for n in range(FIELDS)}, tags).line(
        at
    )


def cpu_seconds(programs):
    stats = (Path(f"/proc/{each.process.pid}/stat").read_text().split() for each in programs)
    return sum(int(stat[13]) + int(stat[14]) for stat in stats) / HERTZ


def interval(site, hosts):
    """Each host writes once, on a new connection; the longest lag."""
    began = time.time()

    def write(host):
        lines = [point("vm", began, host=f"n{host}", vm=f"{host}-{n}") for n in range(SERIES)]
        time.sleep(max(began + SECONDS * host / hosts - time.time(), 0))
        site.write(lines, host % len(site.relays))

    with ThreadPoolExecutor(8) as pool:
        writes, lags = pool.map(write, range(hosts)), []
        while time.time() < began + SECONDS:
            time.sleep(2.3)
            lags += [site.cursor("a", relay)["lag"] for relay in site.relays]
        list(writes)
    return max(lags)


def scale(site):
    groups, first = (site.relays, site.stores.values()), 0
    interval(site, max(SIZES))  # creates the series
    for hosts in SIZES:
        before, lag = [cpu_seconds(group) for group in groups], interval(site, hosts)
        relays, stores = (
            100 * (cpu_seconds(group) - used) / SECONDS
            for group, used in zip(groups, before, strict=True)
        )
        first = first or (relays + stores) / hosts
        print(
            f"{hosts} hosts: relays {relays:.1f} % and stores {stores:.1f} % of a core, lag up to "
            f"{lag:.1f} s; per host {(relays + stores) / hosts / first:.2f} x that of {SIZES[0]}"
        )


def graphs(site):
    now, database = time.time(), site.database()
    for host in range(max(SIZES)):
        lines = "".join(point("host", now - 3600 * n, host=f"n{host}") for n in range(HOURS))
        for store in "ab":
            with site.admin(store) as admin:
                admin.write("bob", lines.encode(), "hourly")

    def timed(days, where):
        began = time.monotonic()
        query = f"SELECT mean(f1) FROM hourly.host WHERE time > now() - {days}d {where}"
        assert len(database.rows(f"{query} GROUP BY time(1h)")) >= 24 * days
        return time.monotonic() - began

    timed(1, "")  # loads the library
    for what, where in (("one host", "AND host = 'n7'"), (f"{max(SIZES)} hosts", "")):
        month, day = timed(30, where), timed(1, where)
        print(f"30-day graph of {what}: {month:.3f} s (goal 1 s), {month / day:.1f} x a day")


def full_copy(site):
    site.kill("c")
    shutil.rmtree(site.stores["c"].data)
    began = time.monotonic()
    site.start("c")
    site.settle()
    seconds = time.monotonic() - began
    points = sum(row["count"] for row in site.rows("c", "SELECT count(f1) FROM vm, hourly.host"))
    print(f"full copy: {points} points in {seconds:.0f} s, {points / seconds:.0f} a second")


if __name__ == "__main__":
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    with (
        TemporaryDirectory() as home,
        consul_agent(binary, Path(home)) as agent,
        running(ready_consul(agent), Path(home, "site")) as site,
    ):
        for measure in (scale, graphs, full_copy):
            measure(site)
