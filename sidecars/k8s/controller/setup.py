"""The objects that every cluster needs, and the list of its workloads."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from sidecars.k8s.controller.passes import CLASSES, CORE, STORAGE, Pass
from sidecars.k8s.records import API_PORT, DRIVER, Orders
from sidecars.netns.records import Json

RBAC, SLICES = "rbac.authorization.k8s.io", "/apis/discovery.k8s.io/v1/endpointslices"
BINDINGS = f"/apis/{RBAC}/v1/clusterrolebindings"
LISTED = 50  # workloads of each kind
WORKLOADS = {
    "Deployment": ("readyReplicas", "spec", "replicas"),
    "StatefulSet": ("readyReplicas", "spec", "replicas"),
    "DaemonSet": ("numberReady", "status", "desiredNumberScheduled"),
}


def _object(collection: str, kind: str, metadata: Json, **fields: object) -> tuple[str, Json]:
    version = "/".join(collection.split("/")[2:-1])
    return collection, {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def _binding(name: str, role: str, kind: str, names: Iterable[str]) -> tuple[str, Json]:
    return _object(
        BINDINGS,
        "ClusterRoleBinding",
        {"name": f"bob:{name}"},
        roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        subjects=[{"apiGroup": RBAC, "kind": kind, "name": each} for each in names],
    )


def objects(orders: Orders) -> Iterator[tuple[str, Json]]:
    """Yield the objects with their collections. Pure."""
    yield _binding("admins", "cluster-admin", "User", orders.admins)
    yield _binding("kubelet-client", "system:kubelet-api-admin", "User", ["kubelet-client"])
    yield _binding("join", "system:node-bootstrapper", "Group", ["system:bootstrappers"])
    # kube-proxy and CoreDNS use their node's certificate.
    rule = {"apiGroups": [""], "resources": ["namespaces"], "verbs": ["list", "watch"]}
    yield _object(f"/apis/{RBAC}/v1/clusterroles", "ClusterRole", {"name": "bob:dns"}, rules=[rule])
    renewal = "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient"
    for name, role in {"renew": renewal, "proxy": "system:node-proxier", "dns": "bob:dns"}.items():
        yield _binding(name, role, "Group", ["system:nodes"])
    own: Json = {"name": "kubernetes", "namespace": "default"}
    ports = [{"name": "https", "port": API_PORT, "protocol": "TCP"}]
    yield _object(
        f"{CORE}/endpoints",
        "Endpoints",
        own | {"labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}},
        subsets=[{"addresses": [{"ip": orders.address}], "ports": ports}],
    )
    yield _object(
        SLICES,
        "EndpointSlice",
        own | {"labels": {"kubernetes.io/service-name": "kubernetes"}},
        addressType="IPv4",
        endpoints=[{"addresses": [orders.address], "conditions": {"ready": True}}],
        ports=ports,
    )
    driver = {"attachRequired": True, "fsGroupPolicy": "File"}
    yield _object(f"{STORAGE}/csidrivers", "CSIDriver", {"name": DRIVER}, spec=driver)


def reconcile(this: Pass) -> None:
    """Apply the objects. The storage class is the users' to change."""
    for collection, item in objects(this.orders):
        this.kube.apply(collection, item)
    if not this.kube.items(CLASSES, limit=1):
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        own = {"name": "standard", "annotations": default}
        this.kube.apply(
            *_object(CLASSES, "StorageClass", own, provisioner=DRIVER, allowVolumeExpansion=True)
        )
    this.report["admins"] = this.orders.admins


def list_workloads(this: Pass) -> None:
    """Report the workloads, for the console."""
    this.report["workloads"] = [
        {
            "kind": kind,
            "namespace": each["metadata"]["namespace"],
            "name": each["metadata"]["name"][:63],
            "ready": each["status"].get(ready, 0),
            "wanted": each[part].get(wanted, 0),
        }
        for kind, (ready, part, wanted) in WORKLOADS.items()
        for each in this.kube.items(f"/apis/apps/v1/{kind.lower()}s", limit=LISTED)
    ]
