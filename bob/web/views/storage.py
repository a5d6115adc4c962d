"""A project's buckets and shares, and the cloud's tiers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from bob.actions.users import NotFound
from bob.census.projects import Project
from bob.project_services import features, storage_quotas
from bob.project_services.s3 import accounts
from bob.project_services.s3.buckets import Bucket
from bob.project_services.shares import shares
from bob.project_services.tenant import Tenant
from bob.tiers import listing
from bob.web.visit import AsAuditor, AsPerson

T = TypeVar("T")
CONSUL_SECONDS, CINDER_SECONDS = 3, 20


@dataclass(frozen=True)
class StoragePage:
    """Each part is null while it is unknown, or if its service is not `deployed`."""

    project: Project
    deployed: list[str] | None
    quota: dict[str, int] | None
    buckets: list[Bucket] | None
    shares: list[shares.Share] | None


def project_storage(visit: AsPerson, project: str) -> StoragePage:
    """A project's buckets, as of a minute ago, its shares, and its quotas in GiB."""
    state, user, consul = visit.state, visit.user, visit.state.site.consul
    if not user.sees(project) or (found := visit.need(state.projects).get(project)) is None:
        raise NotFound("there is no such project")
    visit.read_only, deployed = not user.works_in(project), visit.read(state.features)

    def part(what: str, read: Callable[[], T], seconds: int = CINDER_SECONDS) -> T | None:
        return visit.read(visit.source(what, (project,), read, seconds))

    def tenant() -> Tenant:
        return Tenant(state.cloud().api, project)

    def buckets() -> list[Bucket]:
        return accounts.read(consul, project).get(project, accounts.Account(-1)).buckets

    on = deployed or []
    return StoragePage(
        found,
        deployed,
        part("Storage quota", lambda: storage_quotas.read(tenant(), consul)),
        part("Buckets", buckets, CONSUL_SECONDS) if features.S3 in on else None,
        part("Shares", lambda: shares.listed(tenant())) if features.SHARES in on else None,
    )


def tiers(visit: AsAuditor) -> list[listing.Row]:
    """The tiers for volumes, as in `bob storage tier ls`."""
    consul = visit.state.site.consul
    return visit.need(visit.source("Tiers", (), lambda: listing.rows(consul), CINDER_SECONDS))
