"""Chooses a CPU model and machine type that let new VMs migrate to every host."""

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
    """The CPU that libvirt offers VMs on one host. Equal `identity` means identical CPUs."""

    identity: str
    models: Sequence[str]
    flags: Sequence[str]
    machine: str


def parse(capabilities: str) -> Cpu:
    """Parse the output of `virsh domcapabilities`. Raises `OSError`."""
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
    """Return the CPUs published in the hosts' records."""
    return [Cpu(**host["cpu"]) for host in hosts if host.get("cpu")]


def settings(wanted: str, hosts: Sequence[Cpu]) -> str:
    """Render Nova's `[libvirt]` options for the service parameter `cpu_model`."""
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
    """Pin the oldest machine type if the hosts differ, as QEMU cannot run newer types."""
    machines = {host.machine for host in hosts if host.machine.startswith("pc-i440fx-")}
    if len(machines) <= 1:
        return ""
    oldest = min(machines, key=lambda name: [int(each) for each in re.findall(r"\d+", name)])
    return f"hw_machine_type = x86_64={oldest}\n"
