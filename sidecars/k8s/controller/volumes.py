"""Creates, attaches, grows and deletes the Cinder volumes of PersistentVolumes.

A volume is found by its metadata, not by its id, which a restore changes. Cinder attaches it to one
VM at a time, and nothing here forces a detachment.
"""

from __future__ import annotations

import json
import time
from datetime import datetime
from math import ceil

from sidecars.k8s.controller.clients import Failed
from sidecars.k8s.controller.passes import ATTACHMENTS, CLAIMS, CLASSES, VOLUMES, Pass, is_deleted
from sidecars.k8s.records import CLUSTER, DRIVER, VOLUME
from sidecars.netns.records import Json

CINDER, NOVA, FINALIZER = "volumev3", "compute", f"{DRIVER}/protection"
PROVISIONER, FILE_SYSTEM = "volume.kubernetes.io/storage-provisioner", "csi.storage.k8s.io/fstype"
MODES = {"ReadWriteOnce", "ReadWriteOncePod"}
STUCK_SECONDS = 600


def reconcile(this: Pass) -> None:
    """Take the next step for each attachment, claim and volume of this driver."""
    found = this.kube.items(VOLUMES)
    own = {
        e["metadata"]["name"]: e for e in found if e["spec"].get("csi", {}).get("driver") == DRIVER
    }
    for each in this.kube.items(ATTACHMENTS):
        if each["spec"]["attacher"] == DRIVER:
            volume = own.get(each["spec"]["source"].get("persistentVolumeName"))
            if is_stuck(each, time.time()):
                this.report["stuck"] = True
            with this.on("VolumeAttachment", each):
                _detach(this, each) if is_deleted(each) else _attach(this, each, volume)
    for each in this.kube.items(CLAIMS):
        name = each["spec"].get("volumeName") or f"pvc-{each['metadata']['uid']}"
        with this.on("PersistentVolumeClaim", each):
            if name in own:
                _hold(this, CLAIMS, each, on=False)
                _grow(this, each, own[name])
            elif each["metadata"].get("annotations", {}).get(PROVISIONER) == DRIVER:
                _provision(this, each)
    for each in own.values():
        with this.on("PersistentVolume", each):
            _reclaim(this, each)


def is_stuck(attachment: Json, now: float) -> bool:
    """Return whether a volume is long overdue to be attached or detached."""
    own = attachment["metadata"]
    since = datetime.fromisoformat(own.get("deletionTimestamp") or own["creationTimestamp"])
    is_pending = is_deleted(attachment) or not attachment["status"]["attached"]
    return is_pending and now - since.timestamp() > STUCK_SECONDS


def _gibibytes(quantity: str) -> int:
    from kubernetes.utils import parse_quantity

    return ceil(int(parse_quantity(quantity)) / 2**30)


def _hold(this: Pass, collection: str, item: Json, *, on: bool) -> None:
    """Add or remove the finalizer."""
    if (FINALIZER in (known := item["metadata"].get("finalizers", []))) != on:
        wanted = [*(each for each in known if each != FINALIZER), *[FINALIZER] * on]
        this.kube.patch(collection, item, {"metadata": {"finalizers": wanted}})


def _find(this: Pass, handle: str) -> Json:
    """Return the Cinder volume, or {}. Of two, which a timeout may leave, the older one counts."""
    marks = {CLUSTER: this.orders.id, VOLUME: handle}
    found = this.send(CINDER, "GET", "volumes/detail", metadata=json.dumps(marks))["volumes"]
    own = (each for each in found if marks.items() <= each["metadata"].items())
    return min(own, key=lambda each: (each["created_at"], each["id"]), default={})


def _of(this: Pass, volume: Json | None) -> Json:
    if not (volume and (found := _find(this, volume["spec"]["csi"]["volumeHandle"]))):
        raise Failed("its Cinder volume does not exist")
    if found["status"].startswith("error"):
        raise Failed(f"the Cinder volume {found['id']} has the status {found['status']}")
    return found


def _provision(this: Pass, claim: Json) -> None:
    own, spec = claim["metadata"], claim["spec"]
    found = _find(this, name := f"pvc-{own['uid']}")
    if spec.get("volumeName") == name or (
        not found and (is_deleted(claim) or spec.get("volumeName"))
    ):
        _hold(this, CLAIMS, claim, on=False)
        return
    its = this.kube.ask("GET", f"{CLASSES}/{spec.get('storageClassName')}")
    parameters = its.get("parameters", {})
    if not found:
        _check(spec, parameters)
        _hold(this, CLAIMS, claim, on=True)
        tier = parameters.get("tier", "standard")
        body = {
            "name": f"{this.orders.name}-{own['namespace']}-{own['name']}"[:200],
            "size": _gibibytes(spec["resources"]["requests"]["storage"]),
            "volume_type": None if tier == "standard" else tier,
            "metadata": {CLUSTER: this.orders.id, VOLUME: name, "backup": "on"},
        }
        this.send(CINDER, "POST", "volumes", {"volume": body})
    elif found["status"] == "error":  # it has had no PersistentVolume, and thus no data
        this.send(CINDER, "DELETE", f"volumes/{found['id']}")
        raise Failed("Cinder could not create its volume; the tier may be full")
    elif found["status"] == "available":
        this.kube.ask("POST", VOLUMES, _volume(name, claim, its, found["size"]), accept=(409,))
    this.again = True


def _check(spec: Json, parameters: Json) -> None:
    if not {*spec["accessModes"]} <= MODES or parameters.get("tier") == "share":
        raise Failed("a volume has one writer; for more, mount a share by NFS: bob share add")
    if spec.get("dataSource") or spec.get("dataSourceRef") or spec.get("selector"):
        raise Failed("a claim can have no data source and no selector")
    if parameters.keys() - {"tier", FILE_SYSTEM} or parameters.get(FILE_SYSTEM, "ext4") not in (
        "ext4",
        "xfs",
    ):
        raise Failed(f"a storage class takes the parameters tier and {FILE_SYSTEM}: ext4 or xfs")


def _volume(name: str, claim: Json, its: Json, size: int) -> Json:
    annotations = {"pv.kubernetes.io/provisioned-by": DRIVER}
    file_system = its.get("parameters", {}).get(FILE_SYSTEM, "ext4")
    return {
        "metadata": {"name": name, "annotations": annotations, "finalizers": [FINALIZER]},
        "spec": {
            **{
                key: claim["spec"][key] for key in ("accessModes", "volumeMode", "storageClassName")
            },
            "capacity": {"storage": f"{size}Gi"},
            "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
            "persistentVolumeReclaimPolicy": its["reclaimPolicy"],
            "mountOptions": its.get("mountOptions", []),
            "csi": {"driver": DRIVER, "volumeHandle": name, "fsType": file_system},
        },
    }


def _grow(this: Pass, claim: Json, volume: Json) -> None:
    asked = claim["spec"]["resources"]["requests"]["storage"]
    if claim["status"]["phase"] != "Bound" or (size := _gibibytes(asked)) <= _gibibytes(
        volume["spec"]["capacity"]["storage"]
    ):
        return
    if (found := _of(this, volume))["size"] >= size:
        # The kubelet takes over from here.
        status = {
            "allocatedResources": {"storage": asked},
            "allocatedResourceStatuses": {"storage": "NodeResizePending"},
        }
        this.kube.patch(CLAIMS, claim, {"status": status}, "status")
        this.kube.patch(VOLUMES, volume, {"spec": {"capacity": {"storage": f"{size}Gi"}}})
    elif found["status"] in ("available", "in-use"):
        this.send(
            CINDER, "POST", f"volumes/{found['id']}/action", {"os-extend": {"new_size": size}}
        )
    this.again = True


def _reclaim(this: Pass, volume: Json) -> None:
    """Delete a Cinder volume only if its claim is gone, and its policy says so."""
    phase, spec = volume["status"].get("phase"), volume["spec"]
    if (phase, spec["persistentVolumeReclaimPolicy"]) == ("Released", "Delete"):
        if found := _find(this, spec["csi"]["volumeHandle"]):
            if found["status"].startswith(("available", "error")):
                this.send(CINDER, "DELETE", f"volumes/{found['id']}")
            this.again = True
            return
        _hold(this, VOLUMES, volume, on=False)
        this.kube.delete(VOLUMES, volume)
    elif is_deleted(volume) and phase != "Bound":
        _hold(this, VOLUMES, volume, on=False)


def _server(this: Pass, attachment: Json) -> str:
    name = attachment["spec"]["nodeName"]
    return next((each.server for each in this.orders.workers if each.name == name), "")


def _attach(this: Pass, attachment: Json, volume: Json | None) -> None:
    if attachment["status"]["attached"] or not (server := _server(this, attachment)):
        return
    found = _of(this, volume)
    if attachment["metadata"].get("annotations", {}).get(DRIVER) != found["id"]:
        this.kube.patch(
            ATTACHMENTS, attachment, {"metadata": {"annotations": {DRIVER: found["id"]}}}
        )
    _hold(this, ATTACHMENTS, attachment, on=True)
    servers = [each["server_id"] for each in found["attachments"]]
    if found["status"] == "in-use" and servers == [server]:
        context = {"serial": found["id"], "encrypted": "yes" if found["encrypted"] else ""}
        status = {"attached": True, "attachmentMetadata": context}
        this.kube.patch(ATTACHMENTS, attachment, {"status": status}, "status")
        return
    if found["status"] == "available":
        body = {"volumeAttachment": {"volumeId": found["id"]}}
        this.send(NOVA, "POST", f"servers/{server}/os-volume_attachments", body)
    else:
        this.faults.append(f"the volume {found['id']} is not attached yet: it is {found['status']}")
    this.again = True


def _detach(this: Pass, attachment: Json) -> None:
    """Detach a volume. That of a dead worker becomes free when the robot deletes the VM."""
    ident = attachment["metadata"].get("annotations", {}).get(DRIVER)
    if server := _server(this, attachment):
        path = f"servers/{server}/os-volume_attachments"
        if any(
            each["volumeId"] == ident for each in this.send(NOVA, "GET", path)["volumeAttachments"]
        ):
            if this.send(CINDER, "GET", f"volumes/{ident}")["volume"]["status"] == "in-use":
                this.send(NOVA, "DELETE", f"{path}/{ident}")
            this.again = True
            return
    _hold(this, ATTACHMENTS, attachment, on=False)
