"""Proposes a cluster from the hosts' hardware reports, or lists every obstacle. Pure."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

from bob.discovery import cabling
from bob.discovery.hardware import Hardware, Nic
from bob.discovery.targets import Target
from bob.operations.kind import SafetyCheck, refuse_guarded
from bob.provision.host.fitness import KVM_CURE, Finding
from bob.storage.disks import Disk, mark_shared
from inventory import NetworkName
from inventory.values import LABEL, AddressRange

SMALLEST_DISK = 10_000_000_000  # bytes; smaller disks hold firmware or are boot media
NO_NAMES = frozenset({"localhost", "debian", "ubuntu", "host", "server", "template", "unassigned"})
OWN_NICS = re.compile(r"^(docker|br-|virbr|vnet|veth|cni|flannel|cali|tap|tun|wg|podman|lxc)")


@dataclass(frozen=True)
class Place:
    """A host in the proposed cluster: its name, its disks for storage and its NIC for VMs."""

    name: str
    target: Target
    hardware: Hardware
    disks: tuple[Disk, ...]
    vm_nic: str
    addresses: Mapping[NetworkName, IPv4Address]
    zone: str = ""

    @property
    def vm_nic_vlan(self) -> int:
        """The VLAN id of mgmt on `vm_nic`; 0 if it is untagged there."""
        main = self.hardware.nic_of(self.target.address)
        tagged = any(
            n.name == self.vm_nic and n.reaches == cabling.TAGGED for n in self.hardware.nics
        )
        return main.vlan if main and tagged else 0

    @property
    def one_link(self) -> bool:
        """Whether all its networks depend on the same NIC or bond."""
        lower = {nic.name: nic.lower for nic in self.hardware.nics}

        def ports(name: str) -> frozenset[str]:
            return frozenset[str]().union(*map(ports, lower.get(name, ()))) or frozenset({name})

        nics = map(self.hardware.nic_of, self.addresses.values())
        return len({ports(nic.name) for nic in nics if nic}) == 1


@dataclass(frozen=True)
class Proposal:
    """A proposed cluster. `remarks` are notes for the operator."""

    places: tuple[Place, ...]
    networks: Mapping[NetworkName, IPv4Network]
    remarks: tuple[str, ...]

    @property
    def mgmt(self) -> IPv4Network:
        """The management network, which contains the addresses that the operator gave."""
        return self.networks[NetworkName.MGMT]

    @property
    def sandbox(self) -> bool:
        """Whether all hosts are emulated by `bob sandbox`."""
        return all(place.hardware.sandbox for place in self.places)

    @property
    def taken(self) -> frozenset[IPv4Address]:
        """The addresses known to be in use."""
        hosts = [place.hardware for place in self.places]
        own = {a.ip for hardware in hosts for nic in hardware.nics for a in nic.addresses}
        bmcs = {hardware.bmc for hardware in hosts if hardware.bmc}
        return frozenset(own | bmcs).union(*(hardware.neighbours for hardware in hosts))

    def refusal(self, free: AddressRange) -> str:
        """Return why the range cannot be used, or "" if no conflict is known."""
        whose = {
            address.ip: place.name
            for place in self.places
            for nic in place.hardware.nics
            for address in nic.addresses
        } | {place.hardware.bmc: f"the BMC of {place.name}" for place in self.places}
        for address in sorted(self.taken):
            if address in free:
                return f"{address} is {whose.get(address, 'in use')}"
        return ""


def decide(found: Sequence[tuple[Target, Hardware]]) -> Proposal | tuple[Finding, ...]:
    """Return a cluster proposal for these hosts, or every reason why they cannot form one."""
    findings = (*_misplaced(found), *_twins(found))
    if findings:
        return findings
    named = list(zip(names([hardware.hostname for _, hardware in found]), found, strict=True))
    networks = _networks(found)
    disks = mark_shared({name: hardware.disks for name, (_, hardware) in named})
    places = tuple(
        Place(
            name=name,
            target=target,
            hardware=hardware,
            disks=tuple(disk for disk in disks[name] if is_empty(disk)),
            vm_nic=_vm_nic(hardware, target.address),
            addresses={
                network: next(a for _, a in _addresses(hardware, cidr))
                if network is not NetworkName.MGMT
                else target.address
                for network, cidr in networks.items()
            },
        )
        for name, (target, hardware) in named
    )
    return Proposal(places, networks, tuple(_remarks(places, networks, found)))


def names(hostnames: Sequence[str]) -> tuple[str, ...]:
    """Name each node after its hostname if that is usable and unique, else n1, n2 … by position."""
    own = [hostname.partition(".")[0].lower().replace("_", "-") for hostname in hostnames]
    counts = Counter(own)
    good = {n for n in own if counts[n] == 1 and n not in NO_NAMES and re.fullmatch(LABEL, n)}
    given: list[str] = []
    for position, name in enumerate(own, start=1):
        if name in good:
            given.append(name)
            continue
        numbers = (f"n{number}" for number in range(position, position + 2 * len(own) + 1))
        given.append(next(new for new in numbers if new not in good and new not in given))
    return tuple(given)


def memory(size: int) -> str:
    """Format RAM at its nominal size, rounding up because the kernel reserves a few percent."""
    gigabytes = size / 2**30
    step = 2 ** max(0, int(math.log2(max(gigabytes, 1))) - 4)
    return f"{max(1, math.ceil(gigabytes / step) * step)} GiB"


def is_empty(disk: Disk) -> bool:
    """Whether the disk is empty and large enough to be used for storage."""
    return disk.state == "empty" and disk.size >= SMALLEST_DISK


def _misplaced(found: Sequence[tuple[Target, Hardware]]) -> Iterator[Finding]:
    """Report hosts that do not own their given address, or are outside the common subnet."""
    networks: dict[str, IPv4Network] = {}
    for target, hardware in found:
        nic = hardware.nic_of(target.address)
        if nic is None:
            has = ", ".join(str(a.ip) for n in hardware.nics for a in n.addresses) or "none"
            yield Finding(
                target.given,
                f"the host behind {target.address} does not have that address itself; it has {has}",
                "use an address that the host has, and run Bob where all hosts are reachable "
                "without NAT",
            )
            continue
        own = next(a for a in nic.addresses if a.ip == target.address)
        if not 8 <= own.network.prefixlen <= 30:
            yield Finding(
                target.given,
                f"its address {own} has no subnet",
                "give it one with the prefix length of your network, like /24",
            )
            continue
        networks[target.given] = own.network
    usual = Counter(networks.values()).most_common(1)
    for given, network in networks.items():
        if network != usual[0][0]:
            yield Finding(
                given,
                f"is in the network {network}, but the others are in {usual[0][0]}",
                "list all hosts by their addresses in one network",
            )


def _twins(found: Sequence[tuple[Target, Hardware]]) -> Iterator[Finding]:
    """Report hosts that are listed twice under different addresses."""
    for position, (target, hardware) in enumerate(found):
        for other, twin in found[:position]:
            same = hardware.nic_of(other.address) and twin.nic_of(target.address)
            if same and hardware.machine == twin.machine:
                yield Finding(target.given, f"is the same host as {other.given}", "list it once")


def _networks(found: Sequence[tuple[Target, Hardware]]) -> dict[NetworkName, IPv4Network]:
    """Derive mgmt from the given addresses, and storage and tenant from other shared networks."""
    first, hardware = found[0]
    nic = hardware.nic_of(first.address)
    mgmt = next(a.network for a in nic.addresses if a.ip == first.address) if nic else None
    assert mgmt is not None  # noqa: S101 - `_misplaced` has seen to it
    others = _common(found, mgmt)
    return {
        NetworkName.MGMT: mgmt,
        **dict(zip((NetworkName.STORAGE, NetworkName.TENANT), others, strict=False)),
    }


def _common(found: Sequence[tuple[Target, Hardware]], mgmt: IPv4Network) -> list[IPv4Network]:
    """Return the other networks that all hosts share on separate NICs, fastest first."""
    mains = [hardware.nic_of(target.address) for target, hardware in found]
    main = [nic.name if nic else "" for nic in mains]
    candidates = {
        a.network: None
        for _, hardware in found
        for nic in hardware.nics
        for a in nic.addresses
        if 8 <= a.network.prefixlen <= 30 and not a.is_link_local
    }
    shared: list[tuple[int, IPv4Network, tuple[str, ...]]] = []
    for cidr in candidates:
        rows = [_addresses(hardware, cidr)[:1] for _, hardware in found]
        own = [entry for row in rows for entry in row]
        nics = tuple(nic.name for nic, _ in own)
        distinct = len({address for _, address in own}) == len(found)  # rules out Docker bridges
        if distinct and _apart(nics, main) and not cidr.overlaps(mgmt):
            shared.append((min(nic.speed for nic, _ in own), cidr, nics))
    chosen: list[tuple[IPv4Network, tuple[str, ...]]] = []
    # Equally fast networks keep the order of the first host's NICs.
    for _, cidr, nics in sorted(shared, key=lambda one: -one[0]):
        if not any(cidr.overlaps(other) or not _apart(nics, used) for other, used in chosen):
            chosen.append((cidr, nics))
    return [cidr for cidr, _ in chosen]


def _apart(nics: Sequence[str], others: Sequence[str]) -> bool:
    """Whether two networks use different NICs on every host."""
    return all(one != other for one, other in zip(nics, others, strict=True))


def _addresses(hardware: Hardware, cidr: IPv4Network) -> list[tuple[Nic, IPv4Address]]:
    return [
        (nic, a.ip)
        for nic in hardware.nics
        for a in nic.addresses
        if a.network == cidr and not OWN_NICS.match(nic.name)
    ]


def _vm_nic(hardware: Hardware, address: IPv4Address) -> str:
    """Return the fastest spare NIC on the VM network; "" if none is as fast as the mgmt NIC."""
    least = main.speed if (main := hardware.nic_of(address)) else 0
    fit = [nic for nic in cabling.spare(hardware) if nic.reaches and not 0 < nic.speed < least]
    return max(fit, key=lambda nic: nic.speed).name if fit else ""


def _remarks(
    places: Sequence[Place],
    networks: Mapping[NetworkName, IPv4Network],
    found: Sequence[tuple[Target, Hardware]],
) -> Iterator[str]:
    if len(places) == 1:
        yield (
            "Warning: one host has no redundancy. If it fails, the cluster stops, and its VMs and "
            "data may be lost. To grow it to three later: bob add-node"
        )
    others = _common(found, networks[NetworkName.MGMT])
    if not others:
        yield (
            f"One network, {networks[NetworkName.MGMT]}, carries everything. That works; separate "
            "storage and tenant networks would limit the impact of a failed link and keep "
            "replication traffic apart."
        )
    else:
        used = [f"{name.value} {cidr}" for name, cidr in networks.items()]
        unused = [str(cidr) for cidr in others[len(networks) - 1 :]]
        more = f"; not used: {', '.join(unused)}" if unused else ""
        yield f"Networks: {', '.join(used)}{more}."
    mains = {place.name: place.hardware.nic_of(place.target.address) for place in places}
    if leased := [name for name, nic in mains.items() if nic and nic.dynamic]:
        yield (
            f"{', '.join(leased)}: the address comes from DHCP. It must never change: make it "
            "static, or reserve it on the DHCP server, whose pool must not include the addresses "
            "for VMs."
        )
    unproven = [
        f"{place.name} {nic.name}"
        for place in places
        for nic in cabling.spare(place.hardware)
        if nic.link and not nic.reaches and not place.vm_nic
    ]
    if unproven:
        yield (
            f"{', '.join(unproven)}: has a link, but did not reach the VMs' network. VMs share the "
            "NIC of mgmt, unless you set vm_nic in the inventory."
        )
    if unlocked := [place.name for place in places if place.hardware.has_bmc]:
        yield (
            f"{', '.join(unlocked)}: has a BMC. With its credentials in the inventory, a dead host "
            "is fenced within seconds and its VMs are evacuated sooner."
        )
    if unwatched := [place.name for place in places if not place.hardware.watchdog]:
        yield (
            f"{', '.join(unwatched)}: no watchdog. Such a host can be fenced only through its BMC; "
            "without one, its VMs wait for an operator. Most hosts have a watchdog: modprobe "
            "ipmi_watchdog, or softdog. Bob then loads it at each boot."
        )


def refuse_without_kvm(proposal: Proposal, accepted: Sequence[str]) -> None:
    """Raise `GuardRefused` if a real host lacks KVM, unless that risk is accepted."""
    slow = [each.name for each in proposal.places if not each.hardware.kvm]
    if slow and not proposal.sandbox:
        reason = f"{', '.join(slow)}: no KVM, so VMs would be emulated, ten times slower or more"
        refuse_guarded([SafetyCheck("no-kvm", reason, f"To fix it, {KVM_CURE}.")], accepted)
