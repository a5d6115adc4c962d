"""Metrics of Bob's own daemons and of the load balancer on this host."""

from __future__ import annotations

import csv
import re
import socket
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

from bob.provision import agents
from sidecars.runtime.influx import Metric

PORTS = {
    agents.BOB_UNIT: agents.BOB_METRICS_PORT,
    agents.HEALTH_UNIT: agents.HEALTH_METRICS_PORT,
    agents.HA_UNIT: agents.HA_METRICS_PORT,
}
HAPROXY_SOCKET = "/run/bob/haproxy/admin.sock"
HAPROXY_FIELDS = {
    "act": "servers_up",
    "scur": "sessions",
    "qcur": "queued",
    "rtime": "response_ms",
    "stot": "+requests_per_s",
    "hrsp_5xx": "+errors_per_s",
}
TIMEOUT = 3.0


def own() -> Iterator[Metric]:
    """Scrape the unlabelled samples of Bob's daemons, skipping any that do not run here."""
    for name, port in PORTS.items():
        connection = HTTPConnection(agents.LOOPBACK, port, timeout=TIMEOUT)
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/metrics")
            samples = re.findall(r"(?m)^(\w+) (\S+)$", connection.getresponse().read().decode())
            fields = {sample.removeprefix("process_"): float(value) for sample, value in samples}
            fields["+cpu_percent"] = 100 * fields.pop("cpu_seconds_total", 0.0)
            yield Metric("daemon", fields, {"daemon": name})


def haproxy() -> Iterator[Metric]:
    """Yield HAProxy's statistics, one series per backend."""
    absent = suppress(FileNotFoundError, ConnectionRefusedError)
    with socket.socket(socket.AF_UNIX) as connection, absent:
        connection.settimeout(TIMEOUT)
        connection.connect(HAPROXY_SOCKET)
        connection.sendall(b"show stat -1 2 -1\n")
        with connection.makefile() as lines:
            for row in csv.DictReader(lines):
                fields = {ours: float(row[its] or 0) for its, ours in HAPROXY_FIELDS.items()}
                yield Metric("haproxy", fields, {"service": row["# pxname"]})
