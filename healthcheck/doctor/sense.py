"""Reads the nodes' reports from Consul, and probes every server and host directly."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from math import inf

from bob import logs
from bob.clients import routes
from bob.clients.consul import Consul
from bob.errors import BobError
from bob.keys import BACKUPS, CLOUD_AUDIT_KEY, HA_CRASHES, HEALTH, HEALTH_REPORTS, SERVICES
from bob.provision.agents import HEALTH_ECHO_PORT
from bob.state.backups import Backups
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.status import decide as status
from bob.state.status.snapshot import sense as sense_status
from healthcheck import records
from healthcheck.config import OwnNetwork
from healthcheck.doctor.facts import Observation, Told
from healthcheck.findings import Finding, Level
from healthcheck.node import echo
from inventory import NetworkName

CALL_SECONDS = 2.5
ANY_ADDRESS = "0.0.0.0"  # noqa: S104 - the operator's machine sends from wherever its route leads
MGMT = NetworkName.MGMT


def sense(context: Context, least: status.Least = status.one) -> Observation:
    """Collect all observations concurrently. Never raises because of a cluster fault."""
    with ThreadPoolExecutor(3) as pool:
        told = pool.submit(_told, context)
        answering = pool.submit(_answering, context)
        snapshot = sense_status(context)
        found = told.result()
        return Observation(
            cluster=context.cluster,
            nodes=tuple(node.name for node in context.nodes),
            told=found if isinstance(found, Told) else None,
            why="" if isinstance(found, Told) else found,
            status=status.decide(context, snapshot, least),
            answering=answering.result(),
        )


def _told(context: Context) -> Told | str:
    """Read the health data from Consul, or return an error message."""
    urls = [context.consul_url(node) for node in context.servers]
    consul = Consul.any(urls, context.tokens().operator, context.consul_ca_file, CALL_SECONDS)
    try:
        entries = consul.kv.list(HEALTH)
        crashes = consul.kv.list(HA_CRASHES)
        checks = consul.catalog.checks()
        specs = ClusterRecords(consul).nodes()
        late = _late_backups(consul)
    except BobError as error:
        logs.get().warning("no report", error=error.message)
        return error.message
    parsed = {entry.key: record for entry in entries if (record := records.parse(entry.value))}
    return Told(
        nodes={
            key.removeprefix(records.NODES): record
            for key, record in parsed.items()
            if key.startswith(records.NODES)
        },
        cluster=parsed.get(records.CLUSTER),
        checks=checks,
        outdated=frozenset(
            name for name, spec in specs.items() if (spec.certificates_until or inf) < time.time()
        ),
        late=late,
        crashes=crashes,
        reports=tuple(
            finding
            for key, record in parsed.items()
            if key.startswith(HEALTH_REPORTS)
            for finding in record.findings
        ),
        cloud=tuple(
            Finding(Level.WARNING, found["subject"], found["what"], found["cure"])
            for entry in entries
            if entry.key == CLOUD_AUDIT_KEY
            for found in entry.json()["findings"]
        ),
    )


def _late_backups(consul: Consul) -> dict[str, str]:
    """Return the deployed services whose backup is overdue; see `Told.late`."""
    found = {}
    deployed = {key.removeprefix(SERVICES) for key in consul.kv.keys(SERVICES)}
    for entry in consul.kv.list(BACKUPS):
        service = entry.key.removeprefix(BACKUPS)
        try:
            known = Backups.model_validate_json(entry.value)
        except ValueError:  # the robot reports invalid records
            continue
        if service in deployed and known.late(time.time()):
            last = known.backups[-1].made if known.backups else None
            found[service] = f"{datetime.fromtimestamp(last, UTC):%Y-%m-%d}" if last else ""
    return found


def _answering(context: Context) -> frozenset[str] | None:
    """Return the hosts that respond to an echo on mgmt, or None if none can be sent."""
    if routes.proxy():  # SSH does not forward UDP
        return None
    asked = {(MGMT.value, node.name): str(node.addresses[MGMT]) for node in context.nodes}
    try:
        found = echo.ask(HEALTH_ECHO_PORT, (OwnNetwork(MGMT.value, ANY_ADDRESS, 0),), asked)
    except OSError as error:
        logs.get().warning("hosts not probed", error=str(error))
        return None
    return frozenset(name for _, name in found)
