"""Reports the workers' nodes, drains them, and frees the pods and volumes of dead ones."""

from __future__ import annotations

from sidecars.k8s.controller.clients import path_of
from sidecars.k8s.controller.passes import ATTACHMENTS, NODES, PODS, Pass, is_deleted
from sidecars.k8s.records import DRAINING, Orders, provider_id
from sidecars.netns.records import Json

OUT_OF_SERVICE = {
    "key": "node.kubernetes.io/out-of-service",
    "value": "nodeshutdown",
    "effect": "NoExecute",
}


def is_dead(node: Json, orders: Orders) -> bool:
    """Return whether the robot has declared a node dead. Old orders say nothing of newer nodes."""
    prefix, _, number = node["spec"].get("providerID", "").rpartition("/")
    if f"{prefix}/" != provider_id(orders.id) or not number.isdecimal():
        return False
    return int(number) <= orders.last and all(e.number != int(number) for e in orders.workers)


def reconcile(this: Pass) -> None:
    """Bring each node in line with its worker. Nodes that Bob has not created are left alone."""
    workers, found = {each.name: each for each in this.orders.workers}, dict[str, Json]()
    for node in this.kube.items(NODES):
        name, status = node["metadata"]["name"], node["status"]
        with this.on("Node", node):
            if worker := workers.get(name):
                conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
                version = status["nodeInfo"]["kubeletVersion"].removeprefix("v")[:32]
                found[name] = {"ready": conditions.get("Ready") == "True", "version": version}
                if not node["spec"].get("podCIDR"):
                    this.kube.patch(NODES, node, {"spec": {"podCIDR": worker.pods}})
                if worker.stage == DRAINING:
                    found[name]["waits"] = _drain(this, node)
            elif is_dead(node, this.orders):
                _remove(this, node)
    this.report["nodes"] = found


def _pods(this: Pass, node: Json) -> list[Json]:
    return this.kube.items(PODS, fieldSelector=f"spec.nodeName={node['metadata']['name']}")


def _has_volumes(this: Pass, node: Json) -> bool:
    return any(
        e["spec"]["nodeName"] == node["metadata"]["name"] for e in this.kube.items(ATTACHMENTS)
    )


def _drain(this: Pass, node: Json) -> str:
    """Cordon a node and evict its pods. Return what it waits for, or "" once it is empty."""
    if not node["spec"].get("unschedulable"):
        this.kube.patch(NODES, node, {"spec": {"unschedulable": True}})
    this.again, blocked, stopping, keeps_claim = True, "", "", False
    for pod in _pods(this, node):
        own = pod["metadata"]
        if {"DaemonSet", "Node"} & {each["kind"] for each in own.get("ownerReferences", ())}:
            sources = {key for each in pod["spec"].get("volumes", ()) for key in each}
            keeps_claim |= not sources.isdisjoint(("persistentVolumeClaim", "ephemeral"))
            continue
        stopping = f"the pod {own['namespace']}/{own['name']}"
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": own["name"]}}
        path = f"{path_of(PODS, pod)}/eviction"
        if not (is_deleted(pod) or this.kube.ask("POST", path, body, accept=(404, 429))):
            blocked = f"the disruption budget of {stopping}"
    return (
        blocked
        or stopping
        or ("its volumes" if not keeps_claim and _has_volumes(this, node) else "")
    )


def _remove(this: Pass, node: Json) -> None:
    """Apply Kubernetes' non-graceful node shutdown, without waiting for its garbage collector."""
    kube, taints, this.again = this.kube, node["spec"].get("taints", []), True
    if all(each["key"] != OUT_OF_SERVICE["key"] for each in taints):
        kube.patch(
            NODES, node, {"spec": {"unschedulable": True, "taints": [*taints, OUT_OF_SERVICE]}}
        )
    for pod in _pods(this, node):
        kube.delete(PODS, pod, gracePeriodSeconds=0)
    # Only the taint lets Kubernetes detach a volume that is still mounted.
    if not _has_volumes(this, node):
        kube.delete(NODES, node)
