"""`bob deploy ceph`: build a Ceph cluster from the nodes' disks, or add new hosts and disks."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import NotYet, PreflightRefused, UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.storage import record, tiers
from bob.storage.placement import COPIES
from bob.storage.planning import WIPE
from bob.storage.steps import DEPLOYING, choosing
from inventory import NetworkName


class DeployStorage(Kind):
    """Deploy or extend Ceph. Idempotent: a rerun adds new disks and moves monitors to servers.

    The target is `ceph`. The parameter `wipe` lists, by host, the disks to erase and use, and
    `prepare` the optional services to prepare for.
    """

    name = "deploy-storage"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (record.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        if request.target != record.NAME:
            raise UsageError(f"unknown storage {request.target}", cure="bob deploy ceph")
        if strangers := sorted(set(request.params.get(WIPE, {})) - set(view.specs)):
            raise UsageError(f"there is no node {', '.join(strangers)}")
        if primary := tiers.of_view(view).primary:
            raise PreflightRefused(
                f"the NAS {primary} takes Ceph's place in this cluster",
                cure="To move to Ceph, build a new cloud and use bob backups import.",
            )
        known = record.of_view(view)
        is_new_single = len(view.specs) == 1 and "compute" not in view.services
        if len(view.specs) < COPIES and not (known.copies < COPIES if known else is_new_single):
            raise PreflightRefused(
                f"Ceph keeps {COPIES} replicas on as many hosts, but there are {len(view.specs)}",
                cure="Add nodes first: bob add-node. One host gets Ceph only before its cloud.",
            )
        if known and known.founded:
            return
        if away := [name for name in view.specs if not view.alive(name)]:
            raise NotYet(f"{', '.join(away)} down", cure="See: bob status")

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        if len(view.specs) == 1:
            yield "on one host Ceph keeps two replicas, or one on a single disk: set up backups"
        elif NetworkName.STORAGE not in view.cluster.networks:
            yield "there is no `storage` network: replication traffic shares mgmt"
        for name, disks in request.params.get(WIPE, {}).items():
            yield f"all data on {', '.join(disks)} of {name} is erased"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (*choosing(wipe=bool(request.params.get(WIPE))), *DEPLOYING)


KIND = DeployStorage()
