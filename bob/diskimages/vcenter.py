"""A session with a vCenter or ESXi host, which lists its inventory and exports VMs."""

from __future__ import annotations

import hashlib
import http.client
import ssl
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any
from urllib.parse import unquote, urlsplit

from pyVim import connect
from pyVmomi import vim, vmodl

from bob.diskimages import formats, sources
from bob.diskimages.appliance import Appliance
from bob.diskimages.descriptors import not_imported
from bob.diskimages.disk import open_disk
from bob.diskimages.files import CHUNK, Workspace, damaged
from bob.errors import Permanent, Temporary, UsageError
from bob.waiting import Deadline, wait_for

SECONDS, LEASE_SECONDS = 120, 30
FORM = "Write vcenter://USER@HOST, and add /VM to import one. Bob asks for the password."
KINDS = {
    "vim.Datacenter": "data center",
    "vim.ClusterComputeResource": "cluster",
    "vim.HostSystem": "host",
    "vim.VirtualMachine": "VM",
}
STATE, CORES, MEMORY = "runtime.powerState", "summary.config.numCpu", "summary.config.memorySizeMB"


@dataclass(frozen=True)
class Address:
    """A parsed vcenter:// URL. `path` is a VM name or an inventory path."""

    host: str
    port: int
    user: str
    path: str

    @classmethod
    def parse(cls, url: str) -> Address:
        """Parse a URL. The `UsageError` omits it, as it may hold a password."""
        with suppress(ValueError):
            parts = urlsplit(url.replace("?", "%3F"), allow_fragments=False)
            if parts.hostname and parts.username and parts.password is None:
                path = unquote(parts.path).strip("/")
                return cls(parts.hostname, parts.port or 443, unquote(parts.username), path)
        raise UsageError("the URL needs a user and a host, and no password", cure=FORM)

    def vm_among(self, entries: list[Entry]) -> Entry | None:
        """Return the VM that the path uniquely names. Naming its container does not count."""
        found = [e for e in entries if e.kind == "VM" and f"/{e.path}".endswith(f"/{self.path}")]
        return found[0] if len(found) == 1 else None


@dataclass(frozen=True)
class Entry:
    """A data center, cluster, host or VM. `memory` is in MiB."""

    kind: str
    path: str
    state: str | None
    cores: int | None
    memory: int | None
    managed: Any = field(repr=False)


@contextmanager
def connected(address: Address, password: str, thumbprint: str) -> Iterator[Vcenter]:
    """Log in to vSphere and yield the session, translating its errors into Bob's.

    The server's certificate must be signed by a trusted CA or match `thumbprint`.
    """
    try:
        service = connect.SmartConnect(
            host=address.host,
            port=address.port,
            user=address.user,
            pwd=password,
            sslContext=_trust(address.host, address.port, thumbprint),
            httpConnectionTimeout=SECONDS,
        )
        try:
            yield Vcenter(service, address, thumbprint)
        finally:
            connect.Disconnect(service)
    except vim.fault.InvalidLogin as error:
        raise UsageError(
            f"{address.host} rejected the login of {address.user}",
            cure="Check the password, and give the user's domain: administrator@vsphere.local",
        ) from error
    except vmodl.MethodFault as error:
        privilege = getattr(error, "privilegeId", "")
        raise Permanent(
            f"{address.host} reported: {getattr(error, 'msg', '') or type(error).__name__}",
            cure=f"Give {address.user} the privilege {privilege}." if privilege else "",
        ) from error
    except (OSError, http.client.HTTPException) as error:
        raise Temporary(f"{address.host}: {error}", cure="Check the address and retry.") from error


def read(managed: Any, path: str) -> Any:
    """Read one property, or None. pyvmomi's attributes fail on vcsim if a part of it is unset."""
    service: Any = vim.ServiceInstance("ServiceInstance", managed._stub)
    query = vmodl.query.PropertyCollector
    spec = query.FilterSpec(
        objectSet=[query.ObjectSpec(obj=managed)],
        propSet=[query.PropertySpec(type=type(managed), pathSet=[path])],
    )
    for found in service.RetrieveContent().propertyCollector.RetrieveContents([spec]):
        if found.missingSet:
            raise found.missingSet[0].fault
        if found.propSet:
            return found.propSet[0].val
    return None


def _trust(host: str, port: int, thumbprint: str) -> ssl.SSLContext:
    """Return a TLS context that trusts the system CAs, or only the thumbprint's certificate."""
    if not thumbprint:
        context = ssl.create_default_context()
        trial = http.client.HTTPSConnection(host, port, context=context, timeout=SECONDS)
        with suppress(ssl.SSLCertVerificationError), closing(trial):
            trial.connect()
            return context
    pem = ssl.get_server_certificate((host, port), timeout=SECONDS)
    sums = [hashlib.new(a, ssl.PEM_cert_to_DER_cert(pem)).hexdigest() for a in ("sha256", "sha1")]
    if thumbprint.replace(":", "").lower() not in sums:
        raise UsageError(
            f"the certificate of {host} is not trusted",
            cure=f"Compare its SHA-256 fingerprint, then add: --thumbprint {sums[0]}",
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=pem)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


class Vcenter:
    """An authenticated vSphere session."""

    def __init__(self, service: Any, address: Address, thumbprint: str) -> None:
        self._service, self.address, self._thumbprint = service, address, thumbprint

    @cached_property
    def instance(self) -> str:
        """The vCenter's UUID, or the name of an ESXi host."""
        return str(self._service.RetrieveContent().about.instanceUuid or self.address.host)

    def managed(self, kind: Any, ident: str) -> Any:
        """Return a managed object by its type and id, without a request."""
        return kind(ident, self._service._stub)

    def entries(self) -> list[Entry]:
        """Return the addressed VM, or all entries at or below the path. Raises `UsageError`."""
        known, wanted = self.properties([STATE, CORES, MEMORY]), self.address.path
        entries = [
            Entry(
                KINDS[kind],
                path_of(item, known),
                has.get(STATE),
                has.get(CORES),
                has.get(MEMORY),
                item,
            )
            for item, has in known.items()
            if (kind := type(item).__name__) in KINDS
        ]
        found = [each for each in entries if f"{each.path}/".startswith(f"{wanted}/".lstrip("/"))]
        found = found or [each for each in entries if each.path.endswith(f"/{wanted}")]
        if wanted and not found:
            raise UsageError(
                f"{self.address.host} has no {wanted!r}", cure="Leave the path out to list all."
            )
        return sorted(found, key=lambda each: each.path)

    def properties(
        self, of_vms: Sequence[str], of_hosts: Sequence[str] = ()
    ) -> dict[Any, dict[str, Any]]:
        """Fetch the properties of all inventory objects in one request."""
        content, query = self._service.RetrieveContent(), vmodl.query.PropertyCollector
        view = content.viewManager.CreateContainerView(content.rootFolder, [], True)
        members = query.TraversalSpec(type=vim.view.ContainerView, path="view")
        wanted = {
            vim.ManagedEntity: ["name", "parent"],
            vim.VirtualMachine: [*of_vms, "parentVApp"],
            vim.HostSystem: ["name", *of_hosts],
        }
        spec = query.FilterSpec(
            objectSet=[query.ObjectSpec(obj=view, skip=True, selectSet=[members])],
            propSet=[query.PropertySpec(type=kind, pathSet=keys) for kind, keys in wanted.items()],
        )
        found = content.propertyCollector.RetrieveContents([spec])
        return {each.obj: {p.name: p.val for p in each.propSet} for each in found}

    def export(self, entry: Entry, snapshot: str, work: Workspace) -> Appliance:
        """Download a powered-off VM, or a snapshot of a VM."""
        source = snapshot_of(entry.managed, snapshot) if snapshot else entry.managed
        if not snapshot and entry.state != "poweredOff":
            raise UsageError(
                f"{entry.path} is not powered off",
                cure="Shut it down, or take a snapshot there and add --snapshot NAME.",
            )
        config = source.config

        def devices(kind: Any) -> list[Any]:
            return [each for each in config.hardware.device if isinstance(each, kind)]

        with _lease(source.ExportSnapshot() if snapshot else source.ExportVm()) as lease:
            urls = [each for each in lease.info.deviceUrl if each.disk]
            if not urls or len(urls) != len(devices(vim.vm.device.VirtualDisk)):
                raise Permanent(
                    f"vSphere exports only {len(urls)} of the disks of {entry.path}",
                    cure="Detach its independent disks and raw device mappings.",
                )
            files = [
                work.save(f"disk {n}", self._chunks(url, lease), url.fileSize or 0, "downloading")
                for n, url in enumerate(urls, start=1)
            ]
        if wrong := [each for each in files if formats.detect(each) != "vmdk"]:
            raise damaged(wrong[0].name, "it is not a VMDK")
        guest = Appliance(
            name=unquote(config.name),
            disks=tuple(open_disk(each, lambda _: None, work) for each in files),
            cores=config.hardware.numCPU,
            memory=config.hardware.memoryMB,
            macs=tuple(nic.macAddress or "" for nic in devices(vim.vm.device.VirtualEthernetCard)),
            system=config.guestId or "",
            firmware="uefi" if config.firmware == "efi" else "bios",
            secure_boot=bool(config.bootOptions and config.bootOptions.efiSecureBootEnabled),
            tpm=bool(devices(vim.vm.device.VirtualTPM)),
            notes=not_imported(left_out(config.hardware.device)),
        )
        return sources.inspected(guest)

    def _chunks(self, device: Any, lease: Any) -> Iterator[bytes]:
        """Stream a disk from its ESXi host, trusting the certificate named in the lease."""
        url = urlsplit(device.url.replace("//*", f"//{self.address.host}"))
        host, port = url.hostname or "", url.port or 443
        trust = _trust(host, port, device.sslThumbprint or self._thumbprint)
        link = http.client.HTTPSConnection(host, port, context=trust, timeout=SECONDS)
        with closing(link):
            link.request("GET", url.path, headers={"Cookie": self._service._stub.cookie})
            answer, renewal = link.getresponse(), Deadline(0)
            if answer.status != http.HTTPStatus.OK:
                raise Permanent(f"{host} returned {answer.status} {answer.reason} for a disk")
            while chunk := answer.read(CHUNK):
                if renewal.passed():
                    lease.HttpNfcLeaseProgress(50)
                    renewal = Deadline(LEASE_SECONDS)
                yield chunk
            if answer.length:
                raise http.client.IncompleteRead(b"", answer.length)


def path_of(item: Any, known: Mapping[Any, Mapping[str, Any]]) -> str:
    """Return an object's inventory path, given the result of `Vcenter.properties`."""
    above = known[item].get("parent") or known[item].get("parentVApp")
    return (f"{path_of(above, known)}/" if above in known else "") + unquote(known[item]["name"])


def left_out(devices: Sequence[Any]) -> Iterator[str]:
    """Name the devices that an import drops."""
    kinds = vim.vm.device
    media = kinds.VirtualCdrom, kinds.VirtualFloppy
    others = (
        kinds.VirtualSerialPort,
        kinds.VirtualParallelPort,
        kinds.VirtualSoundCard,
        kinds.VirtualPCIPassthrough,
        kinds.VirtualUSB,
        kinds.VirtualSCSIPassthrough,
        kinds.VirtualNVDIMM,
    )
    for each in devices:
        if isinstance(each, media) and (path := getattr(each.backing, "fileName", "")):
            yield f"the medium {path!r}"
        elif isinstance(each, others):
            yield f"the device {each.deviceInfo.label if each.deviceInfo else each.key!r}"


def snapshots(vm: Any) -> list[Any]:
    """List the nodes of a VM's snapshot tree."""
    known = list(tree.rootSnapshotList) if (tree := read(vm, "snapshot")) else []
    for each in known:
        known.extend(each.childSnapshotList)
    return known


def snapshot_of(vm: Any, name: str) -> Any:
    """Return a VM's only snapshot with this name or id. Raises `UsageError`."""
    known = snapshots(vm)
    found = [each for each in known if name in (each.name, unquote(each.name), each.snapshot._moId)]
    if len(found) != 1:
        raise UsageError(
            f"{unquote(vm.name)} has {len(found)} snapshots named {name!r}",
            cure=f"Available: {', '.join(each.name for each in known) or 'none'}.",
        )
    return found[0].snapshot


@contextmanager
def _lease(lease: Any) -> Iterator[Any]:
    """Hold an export lease for the block. The VM cannot be powered on in the meantime."""
    try:
        wait_for(
            lambda: lease.state != "initializing", what="the export", deadline=SECONDS, interval=1
        )
        if lease.state == "error":
            raise lease.error
        yield lease
    except BaseException:
        with suppress(vmodl.MethodFault, OSError):
            lease.HttpNfcLeaseAbort()
        raise
    lease.HttpNfcLeaseComplete()
