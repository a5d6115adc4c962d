"""Decides which workers to create, drain and delete. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Network

from bob.project_services.k8s.records import Cluster, State
from sidecars.k8s.records import DEAD, DELETING, DRAINING, Worker

PREFIX = 24  # of a worker's pods


@dataclass(frozen=True)
class Vm:
    """A worker's VM.

    Nova deletes a VM on a host that is not `reachable` only from its database, and thus frees its
    volumes. That is safe only once the VM is `fenced`.
    """

    id: str
    status: str = "ACTIVE"
    host: str = ""
    reachable: bool = True
    fenced: bool = False
    task: str = ""
    fault: str = ""


def plan(
    cluster: Cluster, vms: Mapping[int, Vm], failed: Collection[int], silent: Collection[str] = ()
) -> State:
    """Return the next state.

    The workers in `failed` have long not been Ready. `silent` hosts are neither up nor fenced.
    """
    spec, state = cluster.spec, cluster.state
    workers = [_observed(cluster, each, vms.get(each.number), silent) for each in state.workers]
    if spec.removing:
        return replace(state, workers=[leaving(each) for each in workers])
    # A kubelet must not be newer than any API server.
    upgraded = all(e.image == spec.release.image and cluster.is_ready(e) for e in state.members)
    disk = spec.release.disk if not state.disk or (upgraded and state.members) else state.disk
    if victim := _failed(workers, vms, failed) or _surplus(cluster, workers, disk):
        workers = [victim if each.number == victim.number else each for each in workers]
    active, last = [each for each in workers if not each.stage], state.last_worker
    surge = len(active) == len(workers) and any(each.disk != disk for each in active)
    wanted = spec.workers + (surge and spec.workers > 0) - len(active)
    # A VM that is being deleted still counts against the quota.
    wanted -= sum(each.stage == DELETING for each in workers)
    ranges = [*map(str, IPv4Network(spec.pods).subnets(new_prefix=PREFIX))] if wanted > 0 else []
    for _ in range(min(wanted, len(ranges) - len(workers))):
        # Taking ranges in turn lets the neighbours' ARP entries expire.
        start, used = last % len(ranges), {each.pods for each in workers}
        pods = next(each for each in ranges[start:] + ranges[:start] if each not in used)
        workers.append(Worker(last := last + 1, f"{spec.name}-{last}", pods, disk))
    return replace(state, workers=workers, last_worker=last, disk=disk)


def leaving(worker: Worker) -> Worker:
    """Mark a worker for deletion, without a drain."""
    return worker if worker.stage == DEAD else replace(worker, stage=DELETING)


def has_joined(worker: Worker) -> bool:
    """Return whether a worker has ever been Ready."""
    return bool(worker.server) and not worker.token


def _observed(cluster: Cluster, worker: Worker, vm: Vm | None, silent: Collection[str]) -> Worker:
    if vm is None and worker.host in silent:  # deleted from Nova's database, it may still run
        return leaving(worker)
    if vm is None:
        return replace(worker, stage=DEAD) if worker.server or worker.stage else worker
    node = cluster.node(worker)
    worker = replace(
        worker, server=vm.id, host=vm.host, token="" if node.get("ready") else worker.token
    )
    if vm.fenced:
        return replace(worker, stage=DEAD)
    is_empty = node.get("waits") == "" or (cluster.nodes is not None and not node)
    return leaving(worker) if worker.stage == DRAINING and is_empty else worker


def _failed(workers: list[Worker], vms: Mapping[int, Vm], failed: Collection[int]) -> Worker | None:
    """Choose one to replace. While a new one does not join either, the others are spared."""
    if any(each.stage == DELETING for each in workers):
        return None
    for each in [e for e in workers if not (has_joined(e) or e.stage)] or workers:
        vm = vms.get(each.number)
        if each.number in failed and each.stage != DEAD and vm and vm.reachable:
            return leaving(each)
    return None


def _surplus(cluster: Cluster, workers: list[Worker], disk: str) -> Worker | None:
    """Choose one to drain. An upgrade first waits for the new workers."""
    extra, old = len(workers) - cluster.spec.workers, [e for e in workers if e.disk != disk]
    if extra <= 0 or cluster.nodes is None or any(each.stage for each in workers):
        return None
    ready = [each for each in workers if cluster.node(each).get("ready")]
    if (is_upgrade := extra == 1 and bool(old)) and any(e not in ready + old for e in workers):
        return None
    found = min(old if is_upgrade else workers, key=lambda e: (e in ready, e not in old, -e.number))
    return replace(found, stage=DRAINING)
