"""Reads from Ceph as this host's VMs do, once per line of standard input.

    storage_child.py CONFIG SECONDS

Runs on the host's Python, which has librados. Each response is one line: `ok`, or else `timeout`,
`unreachable` or an error, after which the program exits. The objects do not exist, and nothing is
written. All hosts request the same objects, so they depend on the same OSDs.
"""

from __future__ import annotations

import errno
import os
import sys
import time
from typing import Any

USER, POOL, NAMESPACE = "client.nova", "vms", "bob-probe"
OBJECTS = 8
PAYLOAD = b"\1" * 10_000  # larger than a jumbo frame, to detect paths that drop large packets


def probe(pool: Any, seconds: float) -> str:
    """Send the read requests, and return "ok", "timeout" or an error message."""
    end = time.monotonic() + seconds
    requests = [pool.aio_cmpext(str(name), PAYLOAD, 0) for name in range(OBJECTS)]
    while not all(each.is_complete() for each in requests):
        if time.monotonic() >= end:
            return "timeout"
        time.sleep(0.05)
    refusals = {-each.get_return_value() for each in requests} & {errno.EPERM, errno.ESHUTDOWN}
    return os.strerror(min(refusals)) if refusals else "ok"


def answer(text: str) -> None:
    """Write a line. After a failure, exit at once: librados would wait for its requests."""
    os.write(1, f"{' '.join(text.split())}\n".encode())
    if text != "ok":
        os._exit(0)


def main(config: str, seconds: str) -> None:
    """Serve until the parent is gone."""
    settings = {
        "client_mount_timeout": seconds,
        "rados_mon_op_timeout": seconds,
        "mon_client_ping_interval": "10",
        "mon_client_ping_timeout": "30",
        "ms_async_op_threads": "1",
        "log_to_stderr": "false",
        "log_to_file": "false",
    }
    try:
        import rados
    except ImportError:
        return answer("python3-rados is not installed")
    try:
        cluster = rados.Rados(conffile=config, name=USER, conf=settings)
        cluster.connect()
        pool = cluster.open_ioctx(POOL)
        pool.set_namespace(NAMESPACE)
        for _ in sys.stdin:
            answer(probe(pool, float(seconds)))
    except rados.TimedOut:
        answer("unreachable")
    except rados.Error as error:
        answer(str(error))
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
