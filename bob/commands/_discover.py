"""The interactive part of `bob init HOST…`: inspect the hosts, prompt, write the inventory."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

import typer
from rich.markup import escape

from bob import console, paths, units
from bob.commands._cluster import load_cluster
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.bootstrap.context import Look
    from bob.clients.ssh import Fleet
    from bob.discovery.decide import Place, Proposal
    from bob.discovery.targets import Target
    from inventory import Cluster, Ssh
    from inventory.model import VmNetwork
    from inventory.values import AddressRange

FREE = "Unused IP addresses for the VIP and VMs"
NONE = "none"


@dataclass(frozen=True)
class InitOptions:
    """The options of `bob init`, other than the hosts."""

    name: str | None = None
    key: Path | None = None
    network: VmNetwork | None = None
    zones: tuple[str, ...] = ()
    accepted: tuple[str, ...] = ()
    bundle: Path | None = None


def cluster_of(
    hosts: Sequence[str], file: Path, options: InitOptions, *, yes: bool
) -> tuple[Cluster, Look | None]:
    """Load the hosts' inventory from `file` if it exists; otherwise discover and write it.

    After a discovery, the preflight results are returned as well. Raises `UsageError` or
    `PreflightRefused` before changing anything.
    """
    from bob.discovery import targets

    if options.key and not options.key.is_file():
        raise UsageError(
            f"the SSH key {options.key} does not exist", cure="Give the path of the private key."
        )
    found = targets.targets(hosts, options.key)
    if file.exists():
        return _known(file, found, options), None
    name = _new_name(options.name)
    ssh = targets.login(found)
    if not yes and not sys.stdin.isatty():
        raise UsageError(
            "Cannot prompt: there is no terminal.", cure="Add --yes to accept the defaults."
        )
    if not file.absolute().parent.is_dir():
        raise UsageError(f"the directory {file.absolute().parent} for {file.name} does not exist")
    return _discover(name, found, ssh, file, options, yes=yes)


def _known(file: Path, found: Sequence[Target], options: InitOptions) -> Cluster:
    """Load an existing inventory. Raises `UsageError` if its hosts or settings do not match."""
    from inventory import NetworkName

    cluster, name = load_cluster(file), options.name
    if options.network and options.network != cluster.vm_network:
        raise UsageError(
            f"{file} has a different vm_network; it was not changed",
            cure="Edit it there, and leave out the --vm- options.",
        )
    if options.zones:
        console.err.print("[yellow]warning:[/] --zone is ignored: the inventory has the zones")
    nodes = {address: name for name, address in cluster.addresses(NetworkName.MGMT).items()}
    named = {target.address: target.given for target in found}
    more = [node for address, node in nodes.items() if address not in named]
    new = [given for address, given in named.items() if address not in nodes]
    if name and name != cluster.name:
        raise UsageError(
            f"{file} describes the cluster {cluster.name}; it was not changed",
            cure=f"Use another file for {name}: -f {name}.yaml",
        )
    if more or new:
        differs = [f"not in the file: {', '.join(new)}"] if new else []
        differs += [f"only in the file: {', '.join(more)}"] if more else []
        raise UsageError(
            f"{file} describes the cluster {cluster.name} with other hosts; it was not changed "
            f"({'; '.join(differs)})",
            cure="To build that cluster: bob init. To add a host to it: bob add-node. For another "
            "cluster, use another file: bob init -f other.yaml HOST...",
        )
    console.err.print(f"Using {escape(str(file))}, which describes these hosts.")
    return cluster


def _discover(
    name: str, found: Sequence[Target], ssh: Ssh, file: Path, options: InitOptions, *, yes: bool
) -> tuple[Cluster, Look]:
    from bob.bootstrap.run import look
    from bob.clients.ssh import Fleet, Host, Login, prepare
    from bob.discovery import addresses, writing
    from bob.discovery.decide import refuse_without_kvm
    from bob.paths import private_folder
    from bob.toolchain import sandbox_versions
    from inventory import vm_networks

    proxy, vms = prepare(ssh, str(found[0].address)), options.network
    pins = private_folder(paths.cluster_dir(name)) / "known_hosts"
    fleet = Fleet(
        Host(Login(t.where, str(t.address), t.user, t.port, t.key, pins=pins, proxy=proxy))
        for t in found
    )
    console.err.print(
        f"Inspecting {len(found)} host{'s' * (len(found) > 1)}. Nothing is changed yet."
    )
    try:
        with console.err.status("reading their hardware and networks"):
            proposal = _propose(fleet, found, vms)
        _draw(proposal)
        refuse_without_kvm(proposal, options.accepted)
        proposal = _in_zones(proposal, options.zones, yes=yes)
        subnets = {f"the network {net}": cidr for net, cidr in proposal.networks.items()}
        for field, reason in vm_networks.faults(vms, subnets, {}) if vms else ():
            raise UsageError(f"--vm-{field}: {reason}", cure="Nothing was changed.")
        with console.err.status("running preflight checks and looking for free addresses"):
            draft = writing.read(writing.render(name, proposal, ssh, None, None, vms))
            seen = look(draft, options.bundle)
            free = addresses.find(fleet, proposal.mgmt, proposal.taken)
        for line in seen.lines:
            console.err.print(escape(line))
        if yes:
            console.err.print(f"{FREE}: {free or NONE}")
        else:
            free = _ask(fleet, proposal, free)
    finally:
        fleet.close()
    versions = sandbox_versions() if proposal.sandbox else {}
    cluster = writing.write(file, writing.render(name, proposal, ssh, free, versions, vms))
    disks = any(place.disks for place in proposal.places)
    kept = "Empty disks go to Ceph; disks with data are not touched. " if disks else ""
    console.err.print(escape(f"{kept}The inventory was written to {file}."))
    return cluster, seen


def _propose(fleet: Fleet, found: Sequence[Target], vms: VmNetwork | None) -> Proposal:
    from bob.discovery.cabling import probe
    from bob.discovery.decide import Proposal, decide
    from bob.discovery.hardware import look
    from bob.provision.host.fitness import refuse_unfit, unreachable

    reports, errors = fleet.attempt(look)
    refuse_unfit(unreachable(name, error) for name, error in errors.items())
    _refuse_own({target.given: reports[target.where].claim for target in found})
    mgmt = {target.where: target.address for target in found}
    reports = fleet.each(lambda host: probe(host, reports[host.name], mgmt[host.name], vms))
    decided = decide([(target, reports[target.where]) for target in found])
    if not isinstance(decided, Proposal):
        refuse_unfit(decided)
        raise AssertionError("a finding that speaks against nothing")
    return decided


def _in_zones(proposal: Proposal, words: Sequence[str], *, yes: bool) -> Proposal:
    """Assign zones from `--zone`, or prompt for them if there are many hosts."""
    from bob.discovery.zones import ASKED_FROM, EXAMPLE, assign

    if words or len(proposal.places) < ASKED_FROM:
        return assign(proposal, words)
    if yes:
        console.err.print("Each host is its own zone. If some share a rack, use --zone.")
        return proposal
    while True:
        answer = typer.prompt(f"Racks, like {EXAMPLE}", default=NONE, err=True).strip()
        try:
            return assign(proposal, () if answer.lower() == NONE else answer.split())
        except UsageError as error:
            console.err.print(escape(f"{error.message}. {error.cure}".strip()))


def _refuse_own(claims: Mapping[str, str]) -> None:
    """Reject hosts of a cluster created from this workstation: they need its inventory."""
    from bob.state.operator_context import CLUSTER_ID_FILE, INVENTORY_FILE

    for claim in sorted(set(filter(None, claims.values()))):
        name, _, number = claim.partition(" ")
        folder = paths.cluster_dir(name)
        known = folder / CLUSTER_ID_FILE
        if not known.is_file() or known.read_text(encoding="utf-8").strip() != number:
            continue
        members = [given for given, one in claims.items() if one == claim]
        if len(members) < len(claims):
            raise UsageError(
                f"already in the cluster {name}: {', '.join(members)}",
                cure=f"To add the others to {name}: bob add-node. For a new cluster, list only "
                "bare hosts.",
            )
        raise UsageError(
            f"these hosts are already in the cluster {name}, which was created from this "
            "workstation",
            cure=f"Continue with its inventory: bob init -f FILE. If that is lost, there is a copy "
            f"in {folder / INVENTORY_FILE}",
        )


def _new_name(wish: str | None) -> str:
    """Validate the requested cluster name, or pick the first locally unused of c1, c2, …."""
    from pydantic import TypeAdapter, ValidationError

    from bob.state.operator_context import CONTEXT_FILE
    from inventory.values import ClusterLabel

    def known(name: str) -> bool:
        return (paths.cluster_dir(name) / CONTEXT_FILE).exists()

    if wish is None:
        return next(name for name in (f"c{n}" for n in count(1)) if not known(name))
    try:
        TypeAdapter(ClusterLabel).validate_python(wish)
    except ValidationError as error:
        reason = error.errors()[0]["msg"].removeprefix("Value error, ")
        raise UsageError(f"--cluster: {reason}") from None
    if known(wish):
        raise UsageError(
            f"this workstation already has a cluster named {wish}",
            cure="Continue with its inventory: bob init -f FILE. Or choose another name.",
        )
    return wish


def _draw(proposal: Proposal) -> None:
    from rich.table import Table

    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0))
    for title in ("HOST", "CORES", "MEMORY", "KVM", "EMPTY DISKS", "NIC FOR VMS", "FENCING"):
        table.add_column(title, no_wrap=True)
    for place in proposal.places:
        table.add_row(*map(escape, _row(place)))
    console.err.print(table)
    for line in proposal.remarks:
        console.err.print(escape(line))


def _row(place: Place) -> tuple[str, ...]:
    from bob.discovery.decide import memory

    hardware = place.hardware
    disks = ", ".join(f"{disk.name} {units.decimal(disk.size)}" for disk in place.disks)
    if len(place.disks) > 2:
        disks = f"{len(place.disks)} disks, {units.decimal(sum(disk.size for disk in place.disks))}"
    return (
        place.name,
        str(hardware.cores),
        memory(hardware.memory),
        "yes" if hardware.kvm else "no",
        disks or "-",
        place.vm_nic or "shared",
        "watchdog" if hardware.watchdog else "-",
    )


def _ask(fleet: Fleet, proposal: Proposal, free: AddressRange | None) -> AddressRange | None:
    """Prompt for an address range until it is valid and unused, or the answer is `none`."""
    from bob.discovery.addresses import MOST, answering
    from inventory.rules import range_faults
    from inventory.values import AddressRange

    while True:
        answer = typer.prompt(FREE, default=str(free or NONE), err=True).strip()
        if answer.lower() == NONE:
            return None
        try:
            chosen = AddressRange.parse(answer)
        except ValueError as error:
            console.err.print(escape(f"{error}. Or type {NONE}."))
            continue
        if chosen == free:
            return free
        reasons = [*range_faults(chosen, proposal.mgmt), proposal.refusal(chosen)]
        if len(chosen) > MOST:
            reasons.append(f"{chosen} has more than {MOST} addresses, too many to probe")
        reason = next(filter(None, reasons), "")
        if not reason:
            with console.err.status("checking that the addresses are unused"):
                used = sorted(answering(fleet, chosen))
            if not used:
                return chosen
            more = f" and {len(used) - 1} others" if len(used) > 1 else ""
            reason = f"{used[0]}{more}: address in use"
        console.err.print(escape(f"{reason}. Enter other addresses, or {NONE}."))
