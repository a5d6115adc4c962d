"""API requests per second over HTTPS, as a ratio to plain HTTP in the same run."""

from __future__ import annotations

import http.client
import os
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from statistics import median

from tests.lab.clouds import Cloud, given

# Whether each needs a token. Keystone's version costs the API least, so TLS weighs most there.
PATHS = {"/keystone/v3": False, "/placement/resource_providers": True}
CLIENTS, ROUNDS, SECONDS = 4, 3, 5.0
GOAL = 0.8


def rate(connect: Callable[[], http.client.HTTPConnection], path: str, token: str) -> float:
    """Requests per second of clients that keep their connection, like OpenStack's SDK."""
    end, headers = time.monotonic() + SECONDS, {"X-Auth-Token": token} if PATHS[path] else {}

    def client(_: int) -> int:
        done = 0
        with closing(connect()) as connection:
            while time.monotonic() < end:
                connection.request("GET", path, headers=headers)
                answer = connection.getresponse()
                assert answer.status == 200, answer.read()
                answer.read()
                done += 1
        return done

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(client, range(CLIENTS))) / SECONDS


def measure(cloud: Cloud) -> None:
    """The two take turns, so a busy machine slows both."""
    token = cloud.openstack().authorize()
    trust = ssl.create_default_context(cafile=cloud.environment()["OS_CACERT"])
    ways = (
        partial(http.client.HTTPConnection, cloud.shared, 8080, timeout=60),
        partial(http.client.HTTPSConnection, cloud.shared, timeout=60, context=trust),
    )
    for path in PATHS:
        rounds = [[rate(way, path, token) for way in ways] for _ in range(ROUNDS)]
        plain, secure = map(median, zip(*rounds, strict=True))
        print(
            f"{path}: HTTPS {secure:.0f}/s, HTTP {plain:.0f}/s, ratio {secure / plain:.2f} "
            f"(goal {GOAL}, load {os.getloadavg()[0]:.0f})",
            flush=True,
        )


if __name__ == "__main__":
    if (ready := given()) is None:
        raise SystemExit("name a sandbox that has a cloud in BOB_TESTS_CLOUD")
    measure(ready)
