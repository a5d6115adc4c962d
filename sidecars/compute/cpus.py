"""The CPU model and machine type of new VMs: those with which they can migrate to every host."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from xml.etree import ElementTree

SHARED = "shared"
MODES = ("host-model", "host-passthrough")
# The best first. AMD hosts can also run the older Intel models.
MODELS = (
    "SapphireRapids", "Icelake-Server-noTSX", "Cascadelake-Server-noTSX",
    "Skylake-Server-noTSX-IBRS", "EPYC-Genoa", "EPYC-Milan", "EPYC-Rome", "EPYC-IBPB", "EPYC",
    "Skylake-Client-noTSX-IBRS", "Broadwell-noTSX-IBRS", "Broadwell-noTSX", "Haswell-noTSX-IBRS",
    "Haswell-noTSX", "IvyBridge-IBRS", "IvyBridge", "SandyBridge-IBRS", "SandyBridge",
    "Westmere-IBRS", "Westmere", "Nehalem", "qemu64",
)  # fmt: skip
# Mitigations that the named models lack.
FLAGS = ("amd-ssbd", "md-clear", "ssbd", "stibp", "virt-ssbd")


@dataclass(frozen=True)
class Cpu:
    """What libvirt can give a VM on one host. Hosts with the same `identity` have equal CPUs."""

    identity: str
    models: Sequence[str]
    flags: Sequence[str]
    machine: str


def parse(capabilities: str) -> Cpu:
    """From the output of `virsh domcapabilities`. Raises `OSError`."""
    try:
        root = ElementTree.fromstring(capabilities)  # noqa: S314 - from this host's libvirt
    except ElementTree.ParseError as error:
        raise OSError(f"virsh domcapabilities: {error}") from error
    own = "cpu/mode[@name='host-model']"
    features = sorted(
        each.attrib["name"] for each in root.iterfind(f"{own}/feature[@policy='require']")
    )
    usable = {each.text for each in root.iterfind("cpu/mode[@name='custom']/model[@usable='yes']")}
    identity = " ".join([root.findtext(f"{own}/model") or "", *features])
    return Cpu(
        identity=hashlib.sha256(identity.encode()).hexdigest()[:12],
        models=[name for name in MODELS if name in usable],
        flags=[name for name in FLAGS if name in features],
        machine=root.findtext("machine") or "",
    )


def of_records(hosts: Iterable[Mapping[str, Any]]) -> list[Cpu]:
    """The CPUs that hosts have published."""
    return [Cpu(**host["cpu"]) for host in hosts if host.get("cpu")]


def settings(wanted: str, hosts: Sequence[Cpu]) -> str:
    """Options of Nova's `[libvirt]` for the parameter `cpu_model`."""
    return _model(wanted, hosts) + _machine(hosts)


def _model(wanted: str, hosts: Sequence[Cpu]) -> str:
    if wanted in MODES:
        return f"cpu_mode = {wanted}\n"
    if wanted != SHARED:
        return f"cpu_mode = custom\ncpu_models = {wanted}\n"
    common = [name for name in MODELS if all(name in host.models for host in hosts)]
    if len({host.identity for host in hosts}) <= 1 or not common:
        return "cpu_mode = host-model\n"
    flags = [name for name in FLAGS if all(name in host.flags for host in hosts)]
    return (
        f"cpu_mode = custom\ncpu_models = {common[0]}\ncpu_model_extra_flags = {','.join(flags)}\n"
    )


def _machine(hosts: Sequence[Cpu]) -> str:
    """QEMU knows the machine types of its older versions, but not those of newer ones."""
    machines = {host.machine for host in hosts if host.machine.startswith("pc-i440fx-")}
    if len(machines) <= 1:
        return ""
    oldest = min(machines, key=lambda name: [int(each) for each in re.findall(r"\d+", name)])
    return f"hw_machine_type = x86_64={oldest}\n"
