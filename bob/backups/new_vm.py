"""Recreates a backed-up VM with empty disks. All functions are safe to retry.

Every resource created here carries a `label`, which is used to find it again.
"""

from __future__ import annotations

from dataclasses import dataclass
from http import HTTPStatus

from bob.backups.subjects import MISSING, OPT_OUT, attachments, opts_out
from bob.backups.volumes import type_for
from bob.clients.openstack import COMPUTE, IMAGE, NETWORK, VOLUME, Json
from bob.cloud import host_groups, site_dhcp
from bob.errors import Permanent
from bob.projects.api import Api
from bob.projects.purge import is_deleting
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import TOGETHER

TAKEN = (HTTPStatus.CONFLICT,)
CD = "cd"
CINDERS_OWN = ("attached_mode", "readonly")  # metadata keys


@dataclass(frozen=True)
class Request:
    """Options for the new VM.

    A `successor` gets the old addresses if they are free. An `isolated` VM has no network.
    """

    label: str
    name: str
    successor: bool = False
    isolated: bool = False


def find(api: Api, label: str) -> Json:
    """Return the VM tagged with `label`, or an empty dict."""
    found = api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1, tags=label)
    return next((each for each in found if label in each["tags"]), {})


def volumes_of(description: Json) -> list[Json]:
    """Return the described VM's volumes, excluding any installer CD."""
    return [each for each in description["volumes"] if each.get("tag") != CD]


def create(api: Api, request: Request, description: Json, deadline: Deadline) -> Json:
    """Create the VM and wait until it is built. `api` must be scoped to the VM's project."""

    def built() -> Json:
        if (found := find(api, request.label)).get("status") == "ERROR":
            raise Permanent(f"Nova cannot start the VM: {found.get('fault', {}).get('message')}")
        return {} if found.get("status") == "BUILD" else found

    if not find(api, request.label):
        api.ask(COMPUTE, "POST", "/servers", _body(api, request, description))
    return wait_for(built, what="the new VM", deadline=deadline, interval=1.0)


def _body(api: Api, request: Request, description: Json) -> Json:
    old, image = description["server"], _blank_image(api, request.label, description["hardware"])
    if volumes_of(description) and VOLUME not in api.service_types():
        raise Permanent("the VM has volumes, which need Ceph or a NAS")
    disks = [
        {
            "source_type": "blank",
            "destination_type": "volume",
            "volume_size": each["size"],
            "delete_on_termination": True,
            "boot_index": -1,
            **type_for(api, each),
        }
        for each in volumes_of(description)
    ]
    if old["image"]:
        disks.insert(0, {"destination_type": "local", "delete_on_termination": True})
    disks[0] |= {"source_type": "image", "uuid": image, "boot_index": 0}
    wanted = [] if request.isolated else description["ports"]
    ports = [_port(api, request, number, each) for number, each in enumerate(wanted)]
    metadata = {
        k: v
        for k, v in old["metadata"].items()
        if request.successor or k not in (site_dhcp.ADDRESS, TOGETHER)
    }
    server = {
        "name": request.name,
        "imageRef": image if old["image"] else "",
        "tags": [request.label],
        "flavorRef": _flavor(api, request, old["flavor"]),
        "block_device_mapping_v2": disks,
        "networks": [{"port": each} for each in ports] or "none",
        "config_drive": True,
        "metadata": metadata | {OPT_OUT: "off"},
    }
    # Nova resolves only the caller's keypairs. Another user's key is already on the disk.
    keys = [each["keypair"] for each in api.ask(COMPUTE, "GET", "/os-keypairs")["keypairs"]]
    if old["user_id"] == api.user_id() and old["key_name"] in (each["name"] for each in keys):
        server["key_name"] = old["key_name"]
    for group in old.get("server_groups", ()) if request.successor else ():
        if api.ask(COMPUTE, "GET", f"/os-server-groups/{group}", accept=MISSING):
            return {"server": server, "os:scheduler_hints": {"group": group}}
    return {"server": server}


def _blank_image(api: Api, label: str, hardware: Json) -> str:
    new = {"name": label, "disk_format": "raw", "container_format": "bare", **hardware}
    ident = api.ask(IMAGE, "POST", "/images", new)["id"]
    api.ask(IMAGE, "PUT", f"/images/{ident}/file", bytes(2**20))
    return str(ident)


def _flavor(api: Api, request: Request, old: Json) -> str:
    """Return the id of the original flavor if it is unchanged, or create a private copy.

    PCI specs are dropped for an isolated VM, since a drill must not claim a PCI device. So is a
    host group that this cloud lacks.
    """
    specs = old["extra_specs"]
    specs = {k: v for k, v in specs.items() if not (request.isolated and k.startswith("pci_"))}
    group = host_groups.named_in(specs)
    if group and all(each.name != group for each in host_groups.read(api)):
        specs = {key: value for key, value in specs.items() if not key.startswith(host_groups.SPEC)}
    sizes = {key: old[key] for key in ("vcpus", "ram", "disk", "swap")}
    sizes["OS-FLV-EXT-DATA:ephemeral"] = old["ephemeral"]
    same = sizes | {"name": old["original_name"], "extra_specs": specs}
    for each in api.listed(COMPUTE, "/flavors/detail", "flavors"):
        if same.items() <= each.items():
            return str(each["id"])
    own = {"id": request.label, "name": request.label, "os-flavor-access:is_public": False}
    api.ask(COMPUTE, "POST", "/flavors", {"flavor": sizes | own}, accept=TAKEN)
    api.ask(COMPUTE, "POST", f"/flavors/{request.label}/os-extra_specs", {"extra_specs": specs})
    return request.label


def _port(api: Api, request: Request, number: int, old: Json) -> str:
    known = _labelled(api, request.label)
    if not (port := next((p for p in known if p["description"].endswith(f" {number}")), None)):
        port = _new_port(api, request, number, old)
    if not api.listed(NETWORK, "/floatingips", "floatingips", port_id=port["id"]):
        for each in old["floating"][:1]:
            _float(api, request, port["id"], each)
    return str(port["id"])


def _new_port(api: Api, request: Request, number: int, old: Json) -> Json:
    groups = [
        each
        for each in old["security_groups"]
        if api.ask(NETWORK, "GET", f"/security-groups/{each}", accept=MISSING)
    ]
    new = {key: old[key] for key in ("network_id", "port_security_enabled")} | {
        "name": old["name"] if old["name"] in site_dhcp.BOBS_PORTS else site_dhcp.OWN_PORT,
        "description": f"{request.label} {number}",
        "security_groups": groups,
        "fixed_ips": [{"subnet_id": each["subnet_id"]} for each in old["fixed_ips"]],
        "allowed_address_pairs": [
            {"ip_address": each["ip_address"]} for each in old["allowed_address_pairs"]
        ],
    }
    for keys in (("mac_address", "fixed_ips"), ("mac_address",)) if request.successor else ():
        same = new | {key: old[key] for key in keys}
        if made := api.ask(NETWORK, "POST", "/ports", {"port": same}, accept=TAKEN):
            return dict(made["port"])
    return dict(api.ask(NETWORK, "POST", "/ports", {"port": new})["port"])


def _float(api: Api, request: Request, port: str, old: Json) -> None:
    new = {key: old[key] for key in ("floating_network_id", "description")} | {"port_id": port}
    if request.successor:
        path = f"/floatingips/{old['id']}"
        kept = api.ask(NETWORK, "GET", path, accept=MISSING) if old["id"] else {}
        if kept and not kept["floatingip"]["port_id"]:
            api.ask(NETWORK, "PUT", path, {"floatingip": {"port_id": port}})
            return
        same = new | {"floating_ip_address": old["floating_ip_address"]}
        body = {"floatingip": same}
        if same["floating_ip_address"] and api.ask(
            NETWORK, "POST", "/floatingips", body, accept=TAKEN
        ):
            return
    api.ask(NETWORK, "POST", "/floatingips", {"floatingip": new})


def _labelled(api: Api, label: str) -> list[Json]:
    ours = (p for n in site_dhcp.BOBS_PORTS for p in api.listed(NETWORK, "/ports", "ports", name=n))
    return [each for each in ours if each["description"].startswith(label)]


def keep(api: Api, label: str, description: Json) -> None:
    """Turn the labelled VM into a regular one, lifting its temporary exclusion from backups."""
    if server := find(api, label):
        path = f"/servers/{server['id']}"
        _keep_volumes(api, server["id"], description)
        if not opts_out(description["server"]["metadata"]):
            api.delete(COMPUTE, f"{path}/metadata/{OPT_OUT}")
        _tidy(api, label)
        api.ask(COMPUTE, "PUT", f"{path}/tags", {"tags": description["server"]["tags"]})


def _keep_volumes(api: Api, server: str, description: Json) -> None:
    """Restore the volumes' original attributes.

    They were created with `delete_on_termination` so that a failed restore cleans them up.
    """
    path = f"/servers/{server}/os-volume_attachments"
    for old, new in zip(volumes_of(description), attachments(api, server), strict=False):
        ident = new["volumeId"]
        metadata = {k: v for k, v in old.get("metadata", {}).items() if k not in CINDERS_OWN}
        fields = {key: old.get(key) for key in ("name", "description")} | {"metadata": metadata}
        api.ask(VOLUME, "PUT", f"/volumes/{ident}", {"volume": fields})
        owned = {"volumeId": ident, "delete_on_termination": bool(old.get("delete_on_termination"))}
        api.ask(COMPUTE, "PUT", f"{path}/{ident}", {"volumeAttachment": owned})


def remove(api: Api, label: str, deadline: Deadline) -> None:
    """Delete the labelled VM with its volumes and ports."""

    def gone() -> bool:
        if (server := find(api, label)) and not is_deleting(server):  # also after a failed deletion
            api.delete(COMPUTE, f"/servers/{server['id']}")
        return not server

    wait_for(gone, what="its deletion", deadline=deadline, interval=1)
    for port in _labelled(api, label):
        api.delete(NETWORK, f"/ports/{port['id']}")
    _tidy(api, label)


def _tidy(api: Api, label: str) -> None:
    api.delete(COMPUTE, f"/flavors/{label}")
    for image in api.listed(IMAGE, "/images", "images", name=label):
        api.ask(IMAGE, "DELETE", f"/images/{image['id']}", accept=(*MISSING, *TAKEN))
