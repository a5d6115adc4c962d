"""Records a change of a Kubernetes cluster, whose id is the target. The robot's loop applies it.

The parameters have the `project`, and a new `spec`, or `workers`, a `version`, or `removing`.
"""

from __future__ import annotations

from dataclasses import replace

from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.project_services.k8s import changing, records, rules
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Record(Once):
    """Checks the request again, as it may have waited for an approval."""

    name = "record"
    title = "Hand the change to the robot"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params, consul = context.request.params, context.consul
        if "spec" in params:
            spec = records.Spec.of(params["spec"])
            release = rules.choose_release(records.releases(consul), spec.release.version)
            changing.add(consul, context.records, replace(spec, release=release))
            return
        known = records.clusters(consul, params["project"])
        cluster = rules.named(known, context.target, removed="removing" in params)
        fields = {name: params[name] for name in ("workers", "removing") if name in params}
        if "version" in params:
            fields["release"] = rules.choose_upgrade(
                cluster, records.releases(consul), params["version"]
            )
        changing.change(context.records, context.target, lambda old: replace(old, **fields))


class K8s(Kind):
    """The operation behind `bob k8s add`, `scale`, `upgrade` and `rm`."""

    name = "k8s"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"k8s/{request.params['project']}",)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Record(),)


KIND = K8s()
