"""`bob deploy cloud`: from a bare cluster to a cloud that can evacuate its VMs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial

from bob.cloud.plan import CLOUD, COMPUTE, CloudPlan
from bob.cloud.steps import (
    AwaitUpload,
    HaLogin,
    InstallPackages,
    ProvideSecrets,
    PurgeUnpackJob,
    SetVip,
    UnpackCompute,
)
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Phase, Step
from bob.provision.agents import REGISTRY_SERVICE
from bob.services.catalogue import Catalogue
from bob.services.operations.deploy import BuildImages, Deploy
from bob.services.places import count_of, places_of
from bob.services.release import RecordRelease
from bob.services.specs import ServiceSpec, read_spec, recorded_by
from bob.services.steps import RecordSpecs, RunJobs, Settle, SpecsOf, StoreFiles, catalogue_in
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage import steps as ceph
from bob.storage.operations.deploy_storage import KIND as DEPLOY_STORAGE

Steps = tuple[Step[OperationContext], ...]
APIS = ("keystone", "placement", "neutron", "glance", "nova")
EARLY = (REGISTRY_SERVICE, "haproxy", "keepalived", "mariadb")  # their packages are small


class DeployCloud(Kind):
    """The operation that deploys the cloud. Targets the cluster and takes a `CloudPlan`."""

    name = "deploy-cloud"

    def __init__(self, catalogue: Catalogue | None = None) -> None:
        self._deploy = Deploy(catalogue)
        self._catalogue = self._deploy.catalogue

    def steps(self, request: Request) -> Steps:
        """Return all phases. Each starts as soon as those in its `after` are done."""
        plan, start = CloudPlan.of(request), self._start
        everything = partial(self._specs, names=plan.services, dependencies=True)
        early = [REGISTRY_SERVICE] if plan.registry else []
        files = [StoreFiles(lambda _: plan.catalogue)] if plan.catalogue else []
        choice = ceph.choosing(wipe=bool(plan.wipe))
        preparation: list[Step[OperationContext] | bool] = [
            plan.ceph and Phase("disks", "Choose empty disks for Ceph", *choice, after=()),
            Phase(
                "settings",
                "Set the VIP and generate secrets",
                *files,
                RecordRelease(),
                SetVip(self._catalogue, plan.vip),
                ProvideSecrets(self._catalogue, plan.services),
                after=("disks",),
            ),
            Phase(
                "packages",
                "Install the load balancer and the registry on the hosts",
                InstallPackages("early", self._catalogue, (*early, *EARLY[1:])),
                after=("settings",),
            ),
            Phase(
                "hypervisor",
                f"Install the hypervisor{' and Ceph' * plan.ceph} on the hosts",
                InstallPackages("late", self._catalogue, plan.services, with_ceph=plan.ceph),
                after=("packages",),
            ),
            plan.ceph and Phase("ceph", "Start Ceph", *ceph.DEPLOYING, after=("hypervisor",)),
            plan.registry
            and Phase(
                "registry",
                "Start the image registry",
                *start(REGISTRY_SERVICE),
                after=("packages",),
            ),
            bool(plan.build)
            and Phase(
                "images",
                "Upload or build the images",
                AwaitUpload(plan.upload),
                BuildImages(self._catalogue, plan.build),
                after=("packages", "registry"),
            ),
        ]
        ready = ("packages", "registry", "images")
        first_deployment = [
            Phase(
                "pull",
                "Pull the compute image on every host",
                UnpackCompute(self._catalogue, everything),
                after=ready,
            ),
            Phase(
                "balancer",
                "Start the load balancer and the VIP",
                *start("haproxy"),
                *start("keepalived"),
                after=("packages",),
            ),
            Phase("mariadb", "Start MariaDB", *start("mariadb"), after=ready),
            Phase("rabbitmq", "Start RabbitMQ", *start("rabbitmq"), after=ready),
            Phase("keystone", "Start Keystone", *start("keystone"), after=("mariadb", "balancer")),
            Phase(
                "placement", "Start Placement", *start("placement"), after=("mariadb", "balancer")
            ),
            Phase(
                "neutron",
                "Start Neutron",
                *start("neutron"),
                after=("mariadb", "balancer", "rabbitmq"),
            ),
            Phase(
                "glance", "Start Glance", *start("glance"), after=("mariadb", "balancer", "ceph")
            ),
            Phase(
                "nova", "Start Nova", *start("nova"), after=("keystone", "placement", "rabbitmq")
            ),
            Phase(
                "ha",
                "Store the Nova credentials for compute HA",
                HaLogin(self._catalogue),
                after=("nova",),
            ),
            Phase(
                "compute",
                "Start the compute service on every host",
                *start(COMPUTE),
                PurgeUnpackJob(),
                after=("ha", "neutron", "glance", "hypervisor", "pull"),
            ),
            Phase(
                "redundancy",
                "Start the remaining services and instances",
                *self._roll_out(partial(self._grown, everything), together=True),
                after=("ha", "neutron", "glance", "hypervisor"),
            ),
            Phase(
                "settled",
                "Wait until every instance is healthy",
                Settle(everything),
                after=("compute", "redundancy"),
            ),
        ]
        update = [
            Phase(
                "services",
                "Update the services, one at a time",
                *self._roll_out(everything),
                Settle(everything),
                after=(*ready, "hypervisor", "ceph"),
            ),
            Phase("ha", "Store the Nova credentials for compute HA", HaLogin(self._catalogue)),
        ]
        phases = (*preparation, *(first_deployment if plan.first else update))
        return tuple(phase for phase in phases if not isinstance(phase, bool))

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        plan = CloudPlan.of(request)
        more = [record.SCOPE] * plan.ceph + [f"service/{REGISTRY_SERVICE}"] * plan.registry
        return tuple(dict.fromkeys((CLOUD, *self._deploy.scopes(_services(plan), view), *more)))

    def check(self, request: Request, view: ClusterView) -> None:
        plan = CloudPlan.of(request)
        if plan.ceph:
            DEPLOY_STORAGE.check(_storage(plan), view)
            view = replace(view, storage={record.NAME: {"ready": True}})
        self._deploy.check(_services(plan), view)

    def done(self, request: Request, view: ClusterView) -> str:
        plan = CloudPlan.of(request)
        if plan.ceph or plan.vip or plan.ha_login or plan.packages:
            return ""
        return self._deploy.done(_services(plan), view) and "the cloud is deployed"

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        plan = CloudPlan.of(request)
        return DEPLOY_STORAGE.warnings(_storage(plan), view) if plan.ceph else ()

    def _roll_out(self, specs: SpecsOf, *, together: bool = False) -> Steps:
        catalogue = self._catalogue
        return RecordSpecs(catalogue, specs), RunJobs(catalogue, specs, together=together)

    def _start(self, name: str) -> Steps:
        """Return steps to start a service without dependencies. A new API gets one instance."""

        def specs(context: OperationContext) -> Mapping[str, ServiceSpec]:
            wanted = self._specs(context, (name,))[name]
            new = name in APIS and read_spec(context.consul, name) is None
            return {name: wanted.model_copy(update={"count": 1}) if new else wanted}

        return self._roll_out(specs)

    def _specs(
        self, context: OperationContext, names: tuple[str, ...], *, dependencies: bool = False
    ) -> Mapping[str, ServiceSpec]:
        found = self._deploy.specs(context.about(" ".join(names)))
        return found if dependencies else {name: found[name] for name in names}

    def _grown(self, everything: SpecsOf, context: OperationContext) -> Mapping[str, ServiceSpec]:
        """Return specs for services without their own phase, and for new APIs at full scale."""
        catalogue, places = catalogue_in(context, self._catalogue), places_of(context.view())
        mine = recorded_by(context.consul, context.operation.id)
        found = {
            name: spec
            for name, spec in everything(context).items()
            if name not in (*EARLY, *APIS, "rabbitmq", COMPUTE)
        }
        for name in APIS:
            if name in mine and mine[name].before is None and not mine[name].scaled:
                count = count_of(catalogue.service(name), places, None)
                found[name] = mine[name].spec.model_copy(update={"count": count})
        return found


def _services(plan: CloudPlan) -> Request:
    return Request(Deploy.name, " ".join(plan.services), plan.params())


def _storage(plan: CloudPlan) -> Request:
    return Request(DEPLOY_STORAGE.name, record.NAME, plan.params())


KIND = DeployCloud()
