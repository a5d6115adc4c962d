"""The manager's page with 100 simulated sites of 1,000 VMs, of which ten hang."""

import statistics
import time

from bob.waiting import wait_for
from tests.fakes.sites import serving, summary
from tunnel.sites.polling import VIEWED_SECONDS

PATHS = {"page": "/", "search": "/?q=s42-vm999"}


def measure(count, hanging):
    """Return each path's durations, over a time that includes a poll of every site."""
    bodies = {f"s{n}": None if n < hanging else summary(f"s{n}", 1000) for n in range(count)}
    with serving(bodies) as page:
        up = count - hanging
        wait_for(
            lambda: [*page.levels().values()].count("ok") == up, what="all sites", deadline=120
        )
        took, end = {name: [] for name in PATHS}, time.monotonic() + VIEWED_SECONDS + 5
        while time.monotonic() < end:
            for name, path in PATHS.items():
                began = time.monotonic()
                assert page.ask(path)[0].status == 200
                took[name].append(time.monotonic() - began)
            time.sleep(0.1)
    return took


if __name__ == "__main__":
    whole, cut = measure(100, 0), measure(100, 10)
    for name in PATHS:
        median = statistics.median(cut[name])
        print(
            f"{name}: median {median:.3f} s, slowest {max(cut[name] + whole[name]):.3f} s; "
            f"{median / statistics.median(whole[name]):.2f} of the time with no site cut off"
        )
