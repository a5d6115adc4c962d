"""Actions on a project's Kubernetes clusters."""

from __future__ import annotations

import secrets
from dataclasses import asdict, replace
from typing import Annotated, Literal

from pydantic import Field

from bob.actions.model import Line, Outcome, Plan, Scene, Text
from bob.actions.on_project import InProject
from bob.approvals.rules import RequestKind
from bob.errors import UsageError
from bob.operations.record import Request
from bob.project_services.k8s import changing, fitting, pki, records, rules
from bob.project_services.k8s.records import Spec
from bob.project_services.tenant import Tenant
from bob.state.cluster_records import ClusterRecords
from bob.vms.values import parse_disk, parse_memory

Workers = Annotated[int, Field(ge=0, le=rules.MOST_WORKERS, title="Workers")]


def _asking(plan: Plan, its: Spec, **params: object) -> Plan:
    return replace(
        plan, work=Request("k8s", its.id, {"project": its.project, "name": its.name, **params})
    )


class Add(InProject):
    label, words, needs, spends = "Add a cluster", "k8s add", (RequestKind.LAUNCH,), True

    name: Line = Field(title="Name", examples=["shop"])
    workers: Workers = 3
    cores: int = Field(2, ge=1, le=1024, title="Cores of each worker")
    memory: Text = Field("4GB", title="Memory")
    disk: Text = Field("20GB", title="Disk")
    version: Text = Field("", title="Version", examples=["the newest"])
    on: Line = Field("", title="Network", examples=["the project's own"])
    pods: Text = Field("", title="Pod range", examples=["10.244.0.0/16"])
    services: Text = Field("", title="Service range", examples=["10.96.0.0/16"])
    mirror: Text = Field("", title="Registry mirror", examples=["https://registry.example.org"])
    single_replica: bool = Field(False, title="One replica of the control plane, without failover")

    def check_input(self) -> None:
        rules.check_new(self.name, self.mirror, parse_memory(self.memory), parse_disk(self.disk))

    def plan(self, scene: Scene) -> Plan:
        plan = super().plan(scene)
        release = rules.choose_release(records.releases(scene.consul), self.version)
        tenant, known = (
            Tenant(scene.api(), plan.project),
            records.clusters(scene.consul, plan.project),
        )
        taken = fitting.ranges(tenant, network := fitting.network(tenant, self.on))
        services = rules.choose_range("services", self.services, taken)
        taken |= {each.spec.pods: f"the pods of {each.spec.name}" for each in known}
        pods = rules.choose_range("pods", self.pods, taken | {services: "the service range"})
        size = self.workers, self.cores, parse_memory(self.memory), parse_disk(self.disk)
        users = [scene.user.id] if scene.user.id else []
        spec = Spec(
            secrets.token_hex(8),
            self.name,
            plan.project,
            release,
            network,
            pods,
            services,
            *size,
            self.mirror,
            users,
            single_replica=self.single_replica,
        )
        rules.check_beside(spec, [each.spec for each in known])
        fitting.check_quota(tenant, fitting.needs(spec, spec.workers, new=True), known)
        return _asking(plan, spec, spec=asdict(spec))


class Scale(InProject):
    label, words, positional = "Scale the cluster", "k8s scale", ("name", "workers")

    name: Line
    workers: Workers

    def plan(self, scene: Scene) -> Plan:
        known = records.clusters(scene.consul, (plan := super().plan(scene)).project)
        more = self.workers - (spec := rules.named(known, self.name).spec).workers
        rules.check_room(replace(spec, workers=self.workers))
        fitting.check_quota(Tenant(scene.api(), spec.project), fitting.needs(spec, more), known)
        needs = (RequestKind.LAUNCH if more > 0 else RequestKind.DELETE,) * bool(more)
        return _asking(replace(plan, needs=needs, spends=more > 0), spec, workers=self.workers)


class Upgrade(InProject):
    label, words = "Upgrade the cluster", "k8s upgrade"
    warning = "Each worker is replaced, and loses what is not in a volume."

    name: Line
    version: Text = Field("", title="Version", examples=["the next"])

    def plan(self, scene: Scene) -> Plan:
        known = records.clusters(scene.consul, (plan := super().plan(scene)).project)
        spec = (cluster := rules.named(known, self.name)).spec
        release = rules.choose_upgrade(cluster, records.releases(scene.consul), self.version)
        extra = fitting.needs(spec, min(spec.workers, release.disk != spec.release.disk))
        fitting.check_quota(Tenant(scene.api(), spec.project), extra, known)
        return _asking(
            replace(plan, title=f"{plan.title} to {release.version}"), spec, version=release.version
        )


class Remove(InProject):
    label, words, needs, destructive = "Delete the cluster", "k8s rm", (RequestKind.DELETE,), True

    name: Line
    volumes: Literal["keep", "delete"] = Field("keep", title="Its volumes")

    def plan(self, scene: Scene) -> Plan:
        known = records.clusters(scene.consul, (plan := super().plan(scene)).project)
        also = (
            "The data in its volumes is lost."
            if self.volumes == records.DELETE
            else "Its volumes stay."
        )
        plan = replace(plan, warning=f"Its workloads and load balancers are deleted. {also}")
        return _asking(
            plan, rules.named(known, self.name, removed=True).spec, removing=self.volumes
        )


class Kubeconfig(InProject):
    label, words = "Get a kubeconfig", "k8s kubeconfig"

    name: Line

    def plan(self, scene: Scene) -> Plan:
        plan, user = super().plan(scene), scene.user
        cluster = rules.named(records.clusters(scene.consul, plan.project), self.name)
        if not cluster.state.public:
            raise UsageError(f"{self.name} has no address yet", cure="See: bob k8s ls")
        if not (user.id or user.admin):
            raise UsageError("this session is too old for that", cure="Log in again.")

        def admit(old: Spec) -> Spec:
            return replace(old, users=sorted({*old.users, user.id} - {""}))

        def issue() -> Outcome:
            changing.change(ClusterRecords(scene.consul), cluster.spec.id, admit)
            text = pki.kubeconfig(cluster.spec, cluster.state, user.id or records.OPERATOR)
            return Outcome(secrets={"kubeconfig": text})

        return replace(plan, first=issue)
