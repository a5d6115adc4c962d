"""Findings about directories and departments, and the removal of abandoned uploads."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from bob.actions import staging
from bob.approvals import notices
from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.durations import timestamp
from bob.identity import departments
from bob.identity.directories import Server
from bob.identity.roles import Role
from bob.keys import ACTION_INPUTS, HEALTH_REPORTS, TICKET_WORK
from bob.monitoring import documents
from healthcheck.findings import Finding, Level

EXPIRY_SECONDS = 14 * 86400
UNUSED_SECONDS, UPLOAD_SECONDS = 3600, 86400


def of_directories(servers: Iterable[Server], now: float) -> Iterator[Finding]:
    """Yield a finding for each server that fails, or whose certificate expires soon. Pure."""
    for each in servers:
        subject = f"directory {each.directory} at {each.url.partition('//')[2]}"
        if each.error:
            cure = "Its users need one working server. Fix it, or repeat: bob directory add"
            yield Finding(Level.WARNING, subject, each.error, cure)
        elif each.expires and each.expires - now < EXPIRY_SECONDS:
            what = f"its certificate expires at {timestamp(each.expires)}"
            yield Finding(Level.WARNING, subject, what, "Renew it on that server.")


def report_excess(consul: Consul, api: Client) -> None:
    """Note each department that exceeds its quota, and tell its admins when that begins."""
    prefix = f"{HEALTH_REPORTS}department-"
    known = {key.removeprefix(prefix) for key in consul.kv.keys(prefix)}
    found = (departments.read(api, e) for e in departments.domains(api) if departments.quota_in(e))
    over = {each.id: each for each in found if each.excess}
    for ident, each in over.items():
        what = f"exceeds its quota by {each.excess}"
        cure = "Delete VMs, snapshots or images, or raise it: bob department set"
        if ident not in known:
            notice = notices.Notice(
                title=f"{each.name} {what}",
                body=cure,
                page="/people",
                role=Role.DEPARTMENT_ADMIN,
                scope=ident,
                operators=True,
            )
            notices.queue(consul.txn(), notice).commit()
        finding = Finding(Level.NOTE, f"department {each.name}", what, cure)
        documents.report(consul, f"department-{ident}", finding)
    for ident in known - over.keys():
        documents.report(consul, f"department-{ident}")


def sweep_uploads(consul: Consul, api: Callable[[], Client], now: float) -> None:
    """Delete the old uploads that no request and no task refers to."""
    for each in staging.read_all(consul):
        if now - each.at > (UNUSED_SECONDS if each.complete else UPLOAD_SECONDS):
            users = consul.kv.list(TICKET_WORK) + consul.kv.list(ACTION_INPUTS)
            if all(each.id.encode() not in entry.value for entry in users):
                staging.discard(consul, api(), each.id)
