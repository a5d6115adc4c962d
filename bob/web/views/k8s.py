"""A project's Kubernetes clusters."""

from __future__ import annotations

from dataclasses import dataclass

from bob.actions.users import NotFound
from bob.census.projects import Project
from bob.project_services.k8s import listing, records
from bob.web.visit import AsPerson

SECONDS = 3


@dataclass(frozen=True)
class KubernetesPage:
    """`versions` are those on offer. Each part is null while it is unknown."""

    project: Project
    versions: list[str] | None
    clusters: list[listing.Summary] | None


def kubernetes(visit: AsPerson, project: str) -> KubernetesPage:
    """A project's Kubernetes clusters, with their nodes and up to 50 workloads of each kind."""
    user, consul = visit.user, visit.state.site.consul
    if not user.sees(project) or (found := visit.need(visit.state.projects).get(project)) is None:
        raise NotFound("there is no such project")
    visit.read_only = not user.works_in(project)

    def read() -> KubernetesPage:
        clusters = [*map(listing.summary, records.clusters(consul, project))]
        return KubernetesPage(found, [each.version for each in records.releases(consul)], clusters)

    return visit.read(visit.source("Kubernetes", (project,), read, SECONDS)) or KubernetesPage(
        found, None, None
    )
