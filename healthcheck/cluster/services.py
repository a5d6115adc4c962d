"""Probes the service instances in Consul's catalog, each in its own protocol.

A Consul check shows that a port responds; these probes show that the right program is behind it.
"""

from __future__ import annotations

import json
import shutil
import socket
import ssl
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from bob.clients.consul import Consul, ServiceInstance
from bob.keys import STORAGE, STORAGE_REPORT_KEY
from healthcheck.cluster.facts import Answer, Ceph, Complaint
from healthcheck.node.children import Children

SECONDS = 3.0
CEPH_SECONDS = 15.0
CEPH_CONFIG = Path("/etc/ceph/ceph.conf")
GREETING_BYTES = 4096
PROTOCOL = 10  # MySQL protocol version, the first byte of a handshake; 255 marks an error
ERROR = 255


def ask(consul: Consul) -> tuple[Answer, ...]:
    """Probe every instance of each deployed service in `LANGUAGES`."""
    there = consul.catalog.services(stale=True)
    return tuple(
        Answer(service, instance.node, talk(instance))
        for service, talk in LANGUAGES.items()
        if service in there
        for instance in consul.catalog.service(service, stale=True)
    )


def keystone(instance: ServiceInstance) -> str:
    """Fetch Keystone's version document, which needs no login. Return an error message or ""."""
    way: Callable[..., HTTPConnection] = HTTPConnection
    if "haproxy-tls" in instance.tags:
        way = partial(HTTPSConnection, context=_unverified())
    try:
        with closing(way(instance.address, instance.port, timeout=SECONDS)) as connection:
            connection.request("GET", "/v3")
            answer = connection.getresponse()
            if answer.status != HTTPStatus.OK:
                return f"it returns {answer.status} {answer.reason}"
            document = json.load(answer)
    except (OSError, HTTPException) as error:
        return str(error) or type(error).__name__
    except ValueError:
        document = None
    known = isinstance(document, Mapping) and "version" in document
    return "" if known else "the response is not from Keystone"


def _unverified() -> ssl.SSLContext:
    """Return a TLS context that skips verification, like Consul's own check.

    Nothing secret is sent, and the response only indicates health.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def database(instance: ServiceInstance) -> str:
    """Read MariaDB's handshake, which precedes any login. Return an error message or "".

    See "Connection Phase" in the MySQL protocol: a four-byte header, then the version or an error.
    """
    try:
        with socket.create_connection((instance.address, instance.port), SECONDS) as connection:
            greeting = connection.recv(GREETING_BYTES)
    except OSError as error:
        return error.strerror or str(error) or type(error).__name__
    if len(greeting) > 6 and greeting[4] == ERROR:
        return greeting[7:].decode(errors="replace").strip()
    return "" if len(greeting) > 4 and greeting[4] == PROTOCOL else "it sends no MariaDB handshake"


LANGUAGES: Mapping[str, Callable[[ServiceInstance], str]] = {
    "keystone": keystone,
    "mariadb": database,
    "galera": database,
}
"""The probe for each service, by its name in the catalog."""


def ceph(consul: Consul, children: Children) -> Ceph | None:
    """Return Ceph's health, or None without Ceph.

    For the cluster's own Ceph, this reads the report that the robot publishes.
    """
    own = {entry.key: entry for entry in consul.kv.list(STORAGE)}
    if report := own.get(STORAGE_REPORT_KEY):
        return parse_report(report.json())
    if own or shutil.which("ceph") is None or not CEPH_CONFIG.exists():
        return None  # without a report, our own Ceph is still being deployed
    argv = ("ceph", "health", "--format", "json", "--connect-timeout", "10")
    ended = children.run("ceph", argv, CEPH_SECONDS)
    if ended.code:
        return Ceph(
            "HEALTH_ERR", (Complaint("its monitors are not responding", "ceph health detail"),)
        )
    return parse_ceph(json.loads(ended.output))


def parse_report(report: Mapping[str, Any]) -> Ceph:
    """Parse the robot's storage report; see `bob.storage.report`."""
    found = tuple(
        Complaint(
            one["what"],
            one["cure"] or "bob storage status",
            one["host"],
            one.get("code", ""),
            one.get("critical", False),
            tuple(one.get("members", ())),
        )
        for one in report["troubles"]
    )
    stopped = report["silent"] or any("active" not in state for state in report["states"])
    stopped = stopped or any(one.critical for one in found)
    return Ceph("HEALTH_ERR" if stopped else "HEALTH_WARN" if found else "HEALTH_OK", found)


def parse_ceph(document: Mapping[str, Any]) -> Ceph:
    """Parse the output of `ceph health --format json`."""
    return Ceph(
        str(document.get("status", "")),
        tuple(
            Complaint(
                check["summary"]["message"],
                f"ceph health detail {name}",
                code=name,
                critical=check.get("severity") == "HEALTH_ERR",
            )
            for name, check in (document.get("checks") or {}).items()
        ),
    )
