"""Plans `bob upgrade --all`: which stages a cluster needs, and what is left to the operator."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from bob import releases
from bob.services.catalogue import Catalogue
from bob.services.specs import parse_spec
from bob.services.tls.switch import without_tls
from bob.state.view import ClusterView
from bob.storage import record


class Stage(enum.StrEnum):
    """The stages, in order. Each but the first is named after its operation."""

    BACKUP = "backup"
    DATABASE = "db-backup"
    NODES = "upgrade"
    CEPH = "deploy-storage"
    SERVICES = "deploy"


@dataclass(frozen=True)
class Plan:
    """The stages with their titles, the services in dependency order, and notes to print."""

    stages: dict[Stage, str]
    services: tuple[str, ...]
    warnings: tuple[str, ...]
    afterwards: tuple[str, ...]


def decide(view: ClusterView, catalogue: Catalogue, release: str, *, galera: bool) -> Plan:
    """Plan the upgrade of what is deployed. `release` is OpenStack's, or "" without a cloud."""
    deployable = sorted(name for name in view.services if _is_deployable(catalogue, name))
    services = tuple(each.name for each in catalogue.in_order(*deployable))
    storage = record.of_view(view)
    stages = {Stage.BACKUP: "Back up the cluster's state and secrets"}
    if galera:
        stages[Stage.DATABASE] = "Back up the database to another node"
    stages[Stage.NODES] = "Upgrade Bob, Consul and Nomad on the nodes"
    if storage and storage.ready:
        stages[Stage.CEPH] = "Update Ceph's configuration"
    if services:
        stages[Stage.SERVICES] = f"Update the services in turn: {', '.join(services)}"
    plain = without_tls(catalogue, {name: parse_spec(view.services[name]) for name in deployable})
    skipped = sorted(view.services.keys() - deployable)
    warnings = _warnings(view, plain, galera=galera)
    return Plan(stages, services, tuple(warnings), tuple(_afterwards(skipped, plain, release)))


def _is_deployable(catalogue: Catalogue, name: str) -> bool:
    """Whether all of a service's files are at hand: Consul does not store a custom one's image."""
    return name in catalogue.names() and all(
        catalogue.is_own(each.name) or not each.image for each in catalogue.in_order(name)
    )


def _warnings(view: ClusterView, plain: Sequence[str], *, galera: bool) -> Iterator[str]:
    if not view.firewall:
        yield (
            "the hosts get a firewall; outside machines that use internal ports are cut off "
            "until you list them under `firewall.trusted` and run bob apply"
        )
    if stopped := [name for name in plain if name in ("mariadb", "rabbitmq")]:
        yield f"the switch to TLS restarts {' and '.join(stopped)} on all nodes at once"
    if "mariadb" in view.services and not galera:
        yield "the database is not backed up: it runs without Galera"


def _afterwards(skipped: Sequence[str], plain: Sequence[str], release: str) -> Iterator[str]:
    if skipped:
        yield f"Update your own services: bob deploy {' '.join(skipped)} --catalogue DIRECTORY"
    if "compute" in plain:
        yield "Live-migrate or hard-reboot each VM, so that its VNC port gets TLS: bob vm move"
    if release and releases.named(release).upgrade:
        yield "Move to the next OpenStack release when the APIs may be down: bob upgrade cloud"
