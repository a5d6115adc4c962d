"""Lists and describes the VMs, volumes and images to back up, using OpenStack's APIs."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from http import HTTPStatus

from bob.backups import catalog
from bob.clients.openstack import COMPUTE, IMAGE, NETWORK, VOLUME, Json
from bob.errors import Permanent
from bob.projects.api import Api
from bob.storage import tiers
from computeha.evacuation.nova import NO

OPT_OUT, DRILL = "backup", "drill"
MISSING = (HTTPStatus.NOT_FOUND,)
WITH_HARDWARE = "2.98"  # Nova microversion that shows image properties, even of a deleted image
HARDWARE = ("hw_", "os_type", "os_secure_boot", "os_admin_user", "os_distro", "architecture")
HOST, TASK = "OS-EXT-SRV-ATTR:host", "OS-EXT-STS:task_state"
DOMAIN, ROOT_DEVICE = "OS-EXT-SRV-ATTR:instance_name", "OS-EXT-SRV-ATTR:root_device_name"
ATTACHED = "os-extended-volumes:volumes_attached"


@dataclass(frozen=True)
class Subject:
    """A unit of backup: a VM with its volumes, a standalone volume, or an image."""

    kind: str
    id: str
    name: str
    project: str

    @property
    def address(self) -> tuple[str, str]:
        """The subject's service type and API path."""
        service, plural = {
            catalog.VM: (COMPUTE, "servers"),
            catalog.VOLUME: (VOLUME, "volumes"),
            catalog.IMAGE: (IMAGE, "images"),
        }[self.kind]
        return service, f"/{plural}/{self.id}"


def of_server(server: Json) -> Subject:
    """Build a subject from Nova's server document."""
    return Subject(catalog.VM, server["id"], server["name"], server["tenant_id"])


def opts_out(metadata: Json, key: str = OPT_OUT) -> bool:
    """Return whether the metadata sets backup=off, or turns off another `key`."""
    return str(metadata.get(key, "")).lower() in NO


@dataclass
class Survey:
    """The cloud's subjects. `excluded` have backup=off; `existing` has all ids, in any state."""

    covered: list[Subject] = field(default_factory=list)
    excluded: list[Subject] = field(default_factory=list)
    existing: set[str] = field(default_factory=set)

    def add(self, subject: Subject, *, off: bool) -> None:
        """Add a subject to `excluded` if `off`, otherwise to `covered`."""
        (self.excluded if off else self.covered).append(subject)


def survey(api: Api) -> Survey:
    """List all VMs, volumes and images, split by whether they are backed up.

    A volume's own property overrides its VM's. A shelved VM's root disk is an image, so the VM is
    covered through that image and its volumes.
    """
    found, vm_is_off, volumes = Survey(), dict[str, bool](), _volumes(api)
    unreadable = {
        (a["server_id"], a["device"])
        for e in volumes
        if not is_readable(e)
        for a in e["attachments"]
    }
    for each in api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1):
        if each["status"] == "UNKNOWN":
            raise Permanent("Nova cannot read all its VMs: see bob doctor")
        found.existing.add(each["id"])
        if each["OS-SRV-USG:launched_at"] and each["status"] != "SHELVED_OFFLOADED":
            off, lost = (
                opts_out(each["metadata"]),
                (each["id"], each.get(ROOT_DEVICE)) in unreadable,
            )
            found.add(of_server(each), off=off or lost)
            for volume in () if lost else each[ATTACHED]:
                vm_is_off[volume["id"]] = off and vm_is_off.get(volume["id"], True)
    for each in volumes:
        found.existing.add(ident := each["id"])
        project = each["os-vol-tenant-attr:tenant_id"]
        kind = tiers.SHARE if tiers.kind_of(tiers.pool_of(each)) == tiers.CEPHFS else catalog.VOLUME
        subject = Subject(kind, ident, each["name"] or ident, project)
        inherited = OPT_OUT not in each["metadata"] and vm_is_off.get(ident, False)
        off = inherited or opts_out(each["metadata"]) or not is_readable(each)
        empty = each["status"] in ("creating", "downloading", "deleting", "error")
        if not empty and (off or vm_is_off.get(ident, True)):
            found.add(subject, off=off)
    for hidden in ("false", "true"):
        for each in api.listed(IMAGE, "/images", "images", visibility="all", os_hidden=hidden):
            found.existing.add(each["id"])
            if each["status"] in ("active", "deactivated") and each["size"]:
                subject = Subject(
                    catalog.IMAGE, each["id"], each["name"] or "", each["owner"] or ""
                )
                found.add(subject, off=opts_out(each))
    return found


def covered(api: Api) -> Iterator[Subject]:
    """Yield the subjects that a run backs up."""
    return iter(survey(api).covered)


def _volumes(api: Api) -> list[Json]:
    if VOLUME not in api.service_types():
        return []
    return api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1)


def fetch(api: Api, subject: Subject) -> Json:
    """Return a subject's API document, or an empty dict if it is deleted or being deleted."""
    service, path = subject.address
    found = api.ask(service, "GET", path, accept=MISSING)
    found = found if service == IMAGE else next(iter(found.values()), {})
    return {} if "deleting" in (found.get(TASK), found.get("status")) else found


def attachments(api: Api, server: str) -> list[Json]:
    """List a VM's volume attachments in the order of their devices."""
    found = api.ask(COMPUTE, "GET", f"/servers/{server}/os-volume_attachments")["volumeAttachments"]
    return sorted(found, key=lambda each: (len(each["device"]), each["device"]))


def describe_vm(api: Api, server: Json) -> Json:
    """Collect everything needed to recreate a VM."""
    path = f"/servers/{server['id']}"
    ports = api.listed(NETWORK, "/ports", "ports", device_id=server["id"])
    macs = [a["OS-EXT-IPS-MAC:mac_addr"] for each in server["addresses"].values() for a in each]
    ports.sort(key=lambda port: [*macs, port["mac_address"]].index(port["mac_address"]))
    for port in ports:
        port["floating"] = api.listed(NETWORK, "/floatingips", "floatingips", port_id=port["id"])
    volumes = [
        each | api.ask(VOLUME, "GET", f"/volumes/{each['volumeId']}")["volume"]
        for each in attachments(api, server["id"])
    ]
    if server["image"]:
        old = (HTTPStatus.NOT_ACCEPTABLE,)
        shown = api.ask(COMPUTE, "GET", path, version=WITH_HARDWARE, accept=old)
        image = f"/images/{server['image']['id']}"
        known = (
            shown["server"]["image"].get("properties", {})
            if shown
            else api.ask(IMAGE, "GET", image, accept=MISSING)
        )
    else:
        known = volumes[0].get("volume_image_metadata", {})
    hardware = {key: str(value) for key, value in known.items() if key.startswith(HARDWARE)}
    return {"server": server, "ports": ports, "volumes": volumes, "hardware": hardware}


def volume_image(volume: Json) -> str:
    """Return a volume's image name, with the pool of its tier."""
    ident = volume.get("os-vol-mig-status-attr:name_id") or volume["id"]
    return f"{tiers.pool_of(volume)}/volume-{ident}"


def is_readable(volume: Json) -> bool:
    """Return whether backups can hold a volume: not a share, and not one on an array."""
    return tiers.kind_of(tiers.pool_of(volume)) in (tiers.CEPH, tiers.NFS)


def root_image(server: Json) -> str:
    """Return the RBD image name of a VM's root disk, which prefixes its flavor's other disks."""
    return f"vms/{server['id']}_disk"


def is_local(server: Json, images: Collection[str]) -> bool:
    """Return whether a VM's root disk is a file on its host. `images` lists the vms pool."""
    return bool(server["image"]) and root_image(server) not in images


def has_tpm(description: Json) -> bool:
    """Return whether a VM's image or flavor gives it a TPM."""
    specs = description["server"]["flavor"]["extra_specs"]
    return "hw_tpm_version" in description["hardware"] or "hw:tpm_version" in specs


def has_firmware(description: Json) -> bool:
    """Return whether a VM has UEFI variables or a TPM."""
    return description["hardware"].get("hw_firmware_type") == "uefi" or has_tpm(description)


def provisioned(description: Json) -> int:
    """Sum the sizes of a VM's disks, in bytes."""
    flavor, volumes = description["server"]["flavor"], description["volumes"]
    return int(flavor["disk"] + flavor["ephemeral"] + sum(v["size"] for v in volumes)) * 2**30


def disks_of(description: Json, images: Collection[str]) -> list[str]:
    """Return the RBD images to back up for a VM. `images` lists the vms pool."""
    own = sorted(each for each in images if each.startswith(root_image(description["server"])))
    kept = (each for each in description["volumes"] if each not in excluded(description))
    return [*own, *map(volume_image, kept)]


def excluded(description: Json) -> list[Json]:
    """Return a VM's volumes with backup=off or on an array. The boot volume is never excluded."""
    data = description["volumes"][0 if description["server"]["image"] else 1 :]
    return [each for each in data if opts_out(each.get("metadata", {})) or not is_readable(each)]
