"""Preflight checks that decide from host reports whether hosts can join a cluster.

The checks are pure functions, except `judge_packages` and `check_vm_nics`, which query the hosts.
"""

from __future__ import annotations

import platform
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

from bob.clients.ssh import Fleet, Host
from bob.errors import BobError, PreflightRefused
from bob.provision import agents
from bob.provision.host import repository
from bob.provision.host.packages import REQUIRED, Offer, offer
from bob.provision.host_report import DISKS, HostReport, gather, is_ours_to_ask
from inventory import Cluster, NetworkName, Node
from inventory.names import COMPUTE
from sidecars.compute import vm_nic

SUPPORTED = ("debian 12", "debian 13")
ARCHITECTURES = ("x86_64", "aarch64")
OURS = platform.machine()  # Consul and Nomad are fetched, built and tested for this architecture
NEEDED_COMMANDS = ("systemctl", "tar", "gzip", "sha256sum", "useradd", "ip", "bash")
PYTHON = (3, 11)  # minimum version for bob-agent
# Certificates, tokens and Raft leases tolerate a few seconds of skew; correlating logs does not.
MAX_CLOCK_SKEW = 5.0
CEPH_CLOCK_SKEW = 1.0  # half of the Ceph monitor lease
MAX_OWN_SKEW = 12 * 3600.0  # half of what certificates tolerate
# The three programs and their archives take 0.4 GB. Raft, logs and allocations need room to grow.
MIN_FREE = {"/opt": 1_000_000_000, "/var/lib": 2_000_000_000, "/etc": 10_000_000}
CLOUD_FREE = 12_000_000_000  # in /var/lib: see `bob.cloud.disk_space`
PATIENT_SECONDS = 10.0  # a `confirm` this long covers an edge port with fast LACP
KVM_CURE = "enable VT-x or SVM in the firmware, or nested virtualization in its hypervisor"


@dataclass(frozen=True)
class Finding:
    """A problem found by a preflight check, with its fix. `fatal` is False for a warning."""

    host: str
    problem: str
    cure: str
    fatal: bool = True

    def __str__(self) -> str:
        return f"{self.host}: {self.problem} ({self.cure})"


def unreachable(name: str, error: BobError) -> Finding:
    """Return the finding for a host that did not respond."""
    own = f"{name}: "  # appears twice if the host is named after its login
    problem = str(error).removeprefix(own).removeprefix(own)
    return Finding(name, problem, error.cure or "check the host and its network")


def judge_packages(
    fleet: Fleet, facts: Mapping[str, HostReport], claim: str, bundle: Path | None = None
) -> tuple[dict[str, HostReport], list[Finding], dict[str, Offer]]:
    """Check that apt can install each host's missing packages.

    Returns the reports with `lacks` reduced to what is installable, a finding for each host where
    apt failed, and what the other hosts would install. An offline `bundle` must suit every host.
    """
    indexes, unfit = _judge_bundle(fleet, facts, claim, bundle) if bundle else ({}, [])
    bare = [n for n, report in facts.items() if report.lacks and is_ours_to_ask(report, claim)]
    offers, errors = fleet.attempt(
        lambda host: offer(host, facts[host.name].lacks, indexes.get(host.name, b"")),
        () if unfit else bare,
    )
    findings = [
        Finding(
            name,
            str(error).removeprefix(f"{name}: "),
            error.cure,
            fatal=not REQUIRED.isdisjoint(facts[name].lacks),
        )
        for name, error in errors.items()
    ]
    stuck = {name: replace(facts[name], lacks=()) for name in errors}
    return {**facts, **stuck}, [*unfit, *findings], offers


def _judge_bundle(
    fleet: Fleet, facts: Mapping[str, HostReport], claim: str, bundle: Path
) -> tuple[dict[str, bytes], list[Finding]]:
    """Return each host's package index, and findings for hosts that lack one or disk space."""

    def index_of(host: Host) -> bytes:
        repository.has_copy(host, index := repository.index_for(bundle, facts[host.name]))
        return index.read_bytes()

    found, errors = fleet.attempt(index_of, [n for n in facts if is_ours_to_ask(facts[n], claim)])
    return found, [Finding(n, str(e).removeprefix(f"{n}: "), e.cure) for n, e in errors.items()]


def cut_off(name: str, label: str, firewall: str = "") -> Finding:
    """Return the finding for a host that cannot reach a peer.

    `label` is "peer/network", and `firewall` is the command that opens the peer's firewall.
    """
    peer, _, network = label.partition("/")
    problem = f"cannot reach {peer} on the {network} network"
    more = f"; on {peer}: {firewall}" if firewall else ""
    return Finding(name, problem, f"check cables, VLAN, routes and firewall{more}")


def refuse_unfit(findings: Iterable[Finding]) -> None:
    """Raise `PreflightRefused` listing all fatal findings, if there are any."""
    fatal = [str(finding) for finding in findings if finding.fatal]
    if fatal:
        lines = "\n  ".join(fatal)
        raise PreflightRefused(
            f"the preflight checks failed; nothing was changed:\n  {lines}",
            cure="Fix these, then run the same command again.",
        )


def judge(
    cluster: Cluster,
    facts: Mapping[str, HostReport],
    claim: str,
    ports: Mapping[str, Iterable[agents.Listener]],
) -> tuple[Finding, ...]:
    """Run all checks on all hosts. `claim` is the content of this cluster's claim file."""
    findings = [
        finding
        for node in cluster.nodes
        for finding in judge_host(node, facts[node.name], claim, ports[node.name])
    ]
    shared = (_clocks(facts), _twins(facts), _one_cable(cluster, facts), _vm_vlan(cluster, facts))
    return (*findings, *chain(*shared))


def judge_host(
    node: Node, facts: HostReport, claim: str, ports: Iterable[agents.Listener]
) -> Iterator[Finding]:
    """Run the single-host checks. `ports` are those that Bob's units will open on the host."""
    name = node.name
    if facts.uid != 0:
        yield Finding(name, "cannot become root", "set ssh.user to root, or allow it sudo -n")
        return
    if facts.wiping:
        yield Finding(name, "is being wiped", "wait a few seconds")
        return
    if facts.claim and facts.claim != claim:
        yield _taken(name, facts.claim.split()[0], claim.split()[0])
        return
    if not facts.os.startswith(SUPPORTED):
        yield Finding(name, f"runs {facts.os}", f"install one of: {', '.join(SUPPORTED)}")
    if facts.arch not in ARCHITECTURES:
        yield Finding(
            name, f"has the architecture {facts.arch}", f"use one of: {', '.join(ARCHITECTURES)}"
        )
    elif facts.arch != OURS:
        yield Finding(
            name,
            f"has the architecture {facts.arch}, but the binaries are for {OURS}",
            f"run Bob on an {facts.arch} machine, such as one of the hosts; all hosts of a cluster "
            "need the same architecture",
        )
    if facts.pid1 != "systemd":
        yield Finding(name, f"PID 1 is {facts.pid1}", "boot it with systemd")
    brought = {"ip"} if "iproute2" in facts.lacks else set[str]()
    missing = [command for command in NEEDED_COMMANDS if command not in facts.commands | brought]
    if missing:
        yield Finding(name, f"lacks {', '.join(missing)}", "install the packages that provide them")
    if not _recent(facts.python) and "python3" not in facts.lacks:
        least = ".".join(map(str, PYTHON))
        found = f"has Python {facts.python}" if facts.python else "has an incomplete Python"
        yield Finding(name, f"{found}; {least} or newer is required", "apt install python3")
    if facts.hostname != name:
        yield Finding(
            name, f"has the host name {facts.hostname}", f"hostnamectl hostname {name}", False
        )
    if "docker" not in facts.commands and "docker.io" not in facts.lacks:
        yield Finding(name, "has no Docker", "apt install docker.io, to run Docker jobs", False)
    if facts.docker_off:
        yield Finding(name, "Docker is not running", "systemctl enable --now docker", False)
    if facts.names_fixed and not facts.resolver.resolved:
        yield Finding(
            name,
            "its /etc/resolv.conf is not writable",
            "chattr -i /etc/resolv.conf, or mount it writable",
        )
    yield from _disks(name, facts)
    yield from _addresses(node, facts)
    yield from judge_vm_nic(node, facts)
    if not facts.claim:
        yield from _ports(name, facts, ports)
        yield from _for_vms(node, facts)


def _for_vms(node: Node, facts: HostReport) -> Iterator[Finding]:
    """Warn early about requirements that only matter once a cloud is deployed."""
    if COMPUTE not in node.roles:
        return
    if facts.emulates:
        yield Finding(node.name, "has no KVM, so its VMs would be emulated", KVM_CURE, fatal=False)
    if MIN_FREE["/var/lib"] <= (free := facts.disks.get("/var/lib", 0)) < CLOUD_FREE:
        yield Finding(
            node.name,
            f"/var/lib has {free / 1e9:.1f} GB free",
            f"bob deploy cloud needs up to {CLOUD_FREE / 1e9:g} GB",
            fatal=False,
        )


def _vm_vlan(cluster: Cluster, facts: Mapping[str, HostReport]) -> Iterator[Finding]:
    """Check that each host can carry the VMs' VLAN."""
    if cluster.vm_network is None:
        return
    for node in cluster.nodes:
        report = facts[node.name]
        trunk = node.vm_nic or report.nics.get(node.addresses[NetworkName.MGMT], "")
        parents = {nic: lower for nic, lower in report.lower if nic in report.vlans}
        trunk = trunk if node.vm_nic else parents.get(trunk, trunk)
        used = {report.vlans[nic] for nic, lower in parents.items() if lower == trunk}
        if trunk in report.vlans:
            yield Finding(
                node.name,
                f"{trunk} is a VLAN interface, and cannot carry the VMs' VLAN",
                "set vm_nic to an unused NIC or bond",
                fatal=not report.claim,
            )
        elif cluster.vm_network.vlan in (*used, node.vm_nic_vlan):
            yield Finding(
                node.name,
                f"uses VLAN {cluster.vm_network.vlan} on {trunk} itself",
                "choose another VLAN for the VMs",
                fatal=not report.claim,
            )


def _taken(name: str, holder: str, ours: str) -> Finding:
    cure = "remove it from that cluster first, or reinstall it"
    if holder == ours:  # same name, different id: probably this cluster, from a new workstation
        cure = (
            "if that cluster is still running, this workstation lacks its keys: bob restore "
            f"BACKUP, or copy ~/.local/state/bob/clusters/{holder} from the workstation that "
            "created it; otherwise reinstall the host"
        )
    return Finding(name, f"already belongs to cluster {holder!r}", cure)


def _recent(python: str) -> bool:
    return bool(python) and tuple(map(int, python.split("."))) >= PYTHON


def _disks(name: str, facts: HostReport) -> Iterator[Finding]:
    for folder in DISKS:
        free = facts.disks.get(folder, 0)
        if folder not in facts.writable:
            yield Finding(
                name, f"{folder} is not writable", "free some disk space, or remount it read-write"
            )
        elif free < MIN_FREE[folder]:
            need = MIN_FREE[folder] / 1e9
            yield Finding(
                name,
                f"{folder} has {free / 1e9:.2f} GB free",
                f"free some disk space: {need:g} GB needed",
            )

    for folder, place in facts.noexec:
        yield Finding(
            name,
            f"binaries in {folder} cannot run: {place} is mounted noexec",
            f"mount -o remount,exec {place}, and remove noexec from its line in /etc/fstab",
            fatal=not facts.claim,
        )


def _addresses(node: Node, facts: HostReport) -> Iterator[Finding]:
    for network, address in node.addresses.items():
        if address not in facts.nics:
            yield Finding(
                node.name,
                f"has no NIC with its {network} address {address}",
                "configure the address on the host or correct the inventory",
            )


def judge_vm_nic(node: Node, facts: HostReport) -> Iterator[Finding]:
    """Refuse a `vm_nic` that would cut the host off one of its networks."""
    own = {str(each): facts.nics[each] for each in node.addresses.values() if each in facts.nics}
    if node.vm_nic and (conflict := vm_nic.conflict(node.vm_nic, own, facts.lower)):
        yield Finding(node.name, conflict, vm_nic.CURE)


def check_vm_nics(fleet: Fleet, nodes: Iterable[Node]) -> None:
    """Inspect these hosts; raise `PreflightRefused` unless each can spare its `vm_nic`."""
    named = {node.name: node for node in nodes}
    reports, errors = fleet.attempt(gather, named)
    findings = [each for name in reports for each in judge_vm_nic(named[name], reports[name])]
    refuse_unfit([*findings, *(unreachable(*each) for each in errors.items())])


def _one_cable(cluster: Cluster, facts: Mapping[str, HostReport]) -> Iterator[Finding]:
    """Warn once about all hosts whose networks are VLANs on the same physical NICs."""
    found, ha = {}, cluster.compute_ha
    if ha and ha.isolation == "keep" and ha.confirm >= PATIENT_SECONDS:
        return
    for node in cluster.nodes:
        report = facts[node.name]
        carriers = [_carriers(report, report.nics.get(one, "")) for one in node.addresses.values()]
        if len(carriers) > 1 and carriers[0] and all(one == carriers[0] for one in carriers):
            found[node.name] = ", ".join(sorted(carriers[0]))
    if found:
        name, nics = next(iter(found.items()))
        others = f", as on {len(found) - 1} other hosts" if len(found) > 1 else ""
        yield Finding(
            name,
            f"all its networks use {nics}{others}: when that link or its switch restarts, hosts "
            "cannot tell this from their own failure, and compute HA kills their VMs",
            "give one network its own NICs and switch, or with Ceph set compute_ha: {isolation: "
            "keep, confirm: 35}",
            fatal=False,
        )


def _carriers(report: HostReport, nic: str) -> frozenset[str]:
    """Return the physical NICs underneath an interface."""
    below = [lower for upper, lower in report.lower if upper == nic]
    if not below:
        return frozenset({nic} - {""})
    return frozenset[str]().union(*(_carriers(report, lower) for lower in below))


def _ports(name: str, facts: HostReport, ports: Iterable[agents.Listener]) -> Iterator[Finding]:
    ports = tuple(ports)
    for taken in sorted(facts.listeners, key=str):
        units = {
            use.unit: None  # a dict as an ordered set
            for use in ports
            if (taken.protocol, taken.port) == (use.protocol, use.port)
            and (taken.address is None or str(taken.address) == use.address)
        }
        if units:
            by = f" by {taken.program}" if taken.program else ""
            cure = f"stop the process that listens on {taken.address or '*'}:{taken.port}"
            if taken.port == agents.DNS_PORT:
                cure += ", and list your network's DNS servers in /etc/resolv.conf"
            yield Finding(
                name,
                f"port {taken.port}/{taken.protocol} of {', '.join(units)} is in use{by}",
                cure,
            )


def _clocks(facts: Mapping[str, HostReport]) -> Iterator[Finding]:
    """Check each host's clock against the median of all hosts.

    The workstation's clock may be wrong, so it is not the reference. It must still be roughly
    right, because the workstation issues and verifies certificates.
    """
    if not facts:
        return
    ordered = sorted(fact.clock_offset for fact in facts.values())
    middle = ordered[len(ordered) // 2]
    if abs(middle) > MAX_OWN_SKEW:
        problem = f"its clock differs from the hosts' by {-middle / 3600:+.0f} h"
        yield Finding("this workstation", problem, "set it, or enable NTP: timedatectl")
    for name, fact in facts.items():
        yield from judge_clock(name, fact.clock_offset - middle)
        if CEPH_CLOCK_SKEW < abs(skew := fact.clock_offset - middle) <= MAX_CLOCK_SKEW:
            problem = f"its clock differs from the others' by {skew:+.1f} s, too much for Ceph"
            yield Finding(name, problem, "synchronize it: chronyc makestep", fatal=False)
        elif fact.unsynchronized and "chrony" not in fact.lacks:
            yield Finding(
                name,
                "its clock is not synchronized",
                "allow NTP, or apt install chrony: it then follows the cluster's servers",
                False,
            )


def judge_clock(name: str, skew: float) -> Iterator[Finding]:
    """Report a clock that is too far off. `skew` is its lead over the cluster, in seconds."""
    if abs(skew) > MAX_CLOCK_SKEW:
        problem = f"its clock differs from the others' by {skew:+.0f} s"
        yield Finding(name, problem, "start chrony or set the clock")


def _twins(facts: Mapping[str, HostReport]) -> Iterator[Finding]:
    seen: dict[str, str] = {}
    for name, fact in facts.items():
        twin = seen.setdefault(fact.machine_id, name)
        if fact.machine_id and twin != name:
            yield Finding(
                name,
                f"has the same /etc/machine-id as {twin}: a cloned disk",
                "rm /etc/machine-id; systemd-machine-id-setup",
            )
