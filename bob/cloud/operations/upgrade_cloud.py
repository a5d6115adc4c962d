"""`bob upgrade cloud`: patches without downtime, or a fast-forward upgrade to the next release."""

from __future__ import annotations

from collections.abc import Iterable

from bob import releases
from bob.cloud.plan import CLOUD
from bob.cloud.upgrade import switching
from bob.cloud.upgrade.outage import PauseHa, ResumeHa, StopApis
from bob.cloud.upgrade.plan import MARIADB, RABBITMQ, UpgradePlan
from bob.cloud.upgrade.preparing import Backup, Check, Images
from bob.cloud.upgrade.schemas import Migrate
from bob.errors import NotYet, PreflightRefused, UsageError
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.jobs import is_current
from bob.services.places import may_hold
from bob.services.specs import parse_spec
from bob.state.view import ClusterView

HOSTS_DOWN, UNHEALTHY = "hosts-down", "unhealthy"


class UpgradeCloud(Kind):
    """The operation that upgrades the cloud. Targets the cluster and takes an `UpgradePlan`."""

    name = "upgrade-cloud"
    rolls_back = True

    def __init__(self, catalogue: Catalogue | None = None) -> None:
        self._catalogue = own_catalogue() if catalogue is None else catalogue

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        plan = UpgradePlan.of(request)
        both, target = (self._catalogue, plan), releases.named(plan.release)
        first = (Images(*both), Check(*both, "check", "Run the services' upgrade checks"))
        if plan.patches:
            return (*first, Backup(*both), switching.RollOut(*both), switching.Commit(*both))
        return (
            *first,
            PauseHa(*both),
            StopApis(*both),
            Backup(*both),
            *(Migrate(*both, version) for version in (*plan.hops, target.version)),
            switching.Commit(*both),
            switching.RecreateQueues(*both),
            switching.StartApis(*both),
            ResumeHa(*both),
            switching.UpgradeRest(*both),
            switching.Reload(*both),
            Check(*both, "verify", "Finish the online migrations, and run the checks again"),
        )

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        services = (f"service/{name}" for name in UpgradePlan.of(request).services)
        return (CLOUD, *services, f"data/{MARIADB}", f"backup/{MARIADB}")

    def check(self, request: Request, view: ClusterView) -> None:
        plan, catalogue = UpgradePlan.of(request), self._catalogue.extended(view.catalogue)
        source = releases.named(plan.source)
        if not plan.patches and not (source.upgrade and source.upgrade.to == plan.release):
            raise UsageError(f"there is no upgrade from {source.title} to {plan.release}")
        if gone := [name for name in plan.services if name not in view.services]:
            raise UsageError(f"not deployed: {', '.join(gone)}", cure="Run the command again.")
        if not view.nomad_known:
            raise NotYet("Nomad is not responding", cure="See: bob status")
        specs = {name: parse_spec(view.services[name]) for name in plan.services}
        if old := [name for name, spec in specs.items() if not is_current(catalogue, name, spec)]:
            raise PreflightRefused(
                f"an older version of Bob deployed {', '.join(old)}, so a rollback could not "
                "restore them",
                cure=f"Update them first; the OpenStack release stays: bob deploy {' '.join(old)}",
            )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if away := sorted({*view.specs} - {*may_hold(view)}):
            yield SafetyCheck(
                HOSTS_DOWN,
                f"{', '.join(away)} down or in maintenance: the upgrade needs every host",
                "Bring it back, or remove it (bob remove-node).",
                may_pass=True,
            )
        services = UpgradePlan.of(request).services
        if sick := sorted({check.service_name for check in view.failing}.intersection(services)):
            yield SafetyCheck(
                UNHEALTHY, f"not healthy: {', '.join(sick)}", "See: bob doctor.", may_pass=True
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        plan = UpgradePlan.of(request)
        if plan.patches:
            return
        yield (
            "the APIs are down from the stop until the start. VMs keep running and keep their "
            "network, but those of a host that fails meanwhile are evacuated only afterwards"
        )
        yield (
            "a failure before the point of no return restores the backup, which also reverts "
            "your own databases in MariaDB"
        )
        if RABBITMQ in plan.services and switching.recreates_queues(plan.source, plan.release):
            yield "RabbitMQ starts empty: drain your own queues first"


KIND = UpgradeCloud()
