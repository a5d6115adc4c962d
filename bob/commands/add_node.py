"""`bob add-node`: join bare hosts to the cluster, or rejoin reinstalled ones.

The nodes are described by inventory entries or by options.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import DetachOption
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.operations.record import Operation
    from bob.state.operator_context import Context
    from bob.state.view import ClusterView
    from inventory import Node, Ssh

KIND = "add-node"
SCHEMA = "bob/add-node/1"


def add_node(
    names: Annotated[list[str], typer.Argument(help="The new nodes.", metavar="NODE...")],
    file: Annotated[
        Path | None, typer.Option("--file", "-f", help="The inventory that describes them.")
    ] = None,
    address: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NETWORK=IP", help="Without a file: an address, once for each network."
        ),
    ] = None,
    zone: Annotated[str | None, typer.Option(help="Without a file: the failure domain.")] = None,
    role: Annotated[
        list[str] | None, typer.Option(help="Without a file: a role, like compute.")
    ] = None,
    bmc: Annotated[
        str | None, typer.Option(metavar="USER@IP", help="Without a file: its BMC.")
    ] = None,
    bmc_password_file: Annotated[
        Path | None, typer.Option(help="A file that contains only the BMC password.")
    ] = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
    detach: DetachOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add bare hosts to the cluster, in parallel.

    Your SSH login checks the hosts and installs the robot's key. The robot does the rest, then
    removes its key.
    """
    from bob.commands._watch import attend, unfinished
    from bob.state.cluster_records import sense

    options = Options(address or (), zone, role or (), bmc, bmc_password_file)
    context = load_context(cluster)
    nodes, ssh = new_nodes(context, names, file, options)
    view = sense({net: context.consul(net) for net in context.networks}, context.nomad())
    done, begun, new = sort_out(context, view, nodes)
    if new:
        begun |= bring_in(context, view, new, ssh, yes=yes)
    if detach and begun:
        _emit(context, nodes, done, begun, output)
        raise unfinished(next(iter(begun.values())).id)
    begun = {name: attend(context, operation.id) for name, operation in begun.items()}
    _emit(context, nodes, done, begun, output)
    _raise_first(begun.values())
    if options.given and begun:
        lines = escape(block(nodes[0]))
        console.err.print(f"Add this under [bold]nodes[/] in your inventory:\n{lines}", end="")


def sort_out(
    context: Context, view: ClusterView, nodes: Sequence[Node]
) -> tuple[dict[str, str], dict[str, Operation], list[Node]]:
    """Split nodes into those with nothing to do (and why), those joining, and new ones.

    Raises `UsageError` or `PreflightRefused` if a new one cannot join.
    """
    from bob.members import joining

    done: dict[str, str] = {}
    begun: dict[str, Operation] = {}
    new: list[Node] = []
    inventory = view.cluster
    for node in nodes:
        joining.refuse_invalid(inventory, node)
        inventory = joining.with_node(inventory, node)
        if reason := joining.member_reason(view, node):
            done[node.name] = reason
        elif same := _under_way(context, view, node):
            console.err.print(f"{node.name} is already joining, in operation {same.id}.")
            begun[node.name] = same
        else:
            # A reinstall is verified on the host later.
            joining.refuse_member(view, node, again=True)
            new.append(node)
    return done, begun, new


def _under_way(context: Context, view: ClusterView, node: Node) -> Operation | None:
    """Return the unfinished operation that adds this node with the same addresses, if any."""
    from bob.members.joining import Wanted
    from bob.operations.kind import refuse_held
    from bob.operations.record import ConsulStore, Request

    scope = f"node/{node.name}"
    if not (holder := view.held.get(scope)):
        return None
    store = ConsulStore(context.consul())
    try:
        found, _ = store.read(holder)
    except KeyError:  # the operation has just finished
        return None
    if found.kind == KIND:
        wanted = Wanted.of(Request(found.kind, found.target, found.params))
        if wanted.node.addresses == node.addresses:
            return found
    refuse_held(store, (scope,))
    return None


def bring_in(
    context: Context, view: ClusterView, nodes: Sequence[Node], ssh: Ssh, *, yes: bool
) -> dict[str, Operation]:
    """Inspect the hosts, confirm, install the robot's SSH key, and submit one operation each."""
    from bob.clients.ssh import make_fleet
    from bob.members import joining
    from bob.offline import loading
    from bob.operations.kind import kind_of, submit
    from bob.operations.record import ConsulStore, Request
    from bob.provision.host import repository
    from bob.state import bmc_accounts as accounts
    from bob.state.cluster_records import ClusterRecords

    secrets, claim = context.secrets(), joining.claim_of(context.folder, context.cluster)
    bundle = loading.assigned(context.cluster)
    reached = view.cluster.model_copy(update={"nodes": tuple(nodes), "ssh": ssh})
    fleet = make_fleet(reached, context.folder)
    names = ", ".join(node.name for node in nodes)
    logins = accounts.new(context, nodes) if view.cluster.compute_ha else {}
    try:
        with console.err.status(f"checking {names}"):
            seen, warnings = joining.look(fleet, view, nodes, ssh, claim, bundle)
        requests = []
        for node in nodes:
            wanted = joining.wanted(view, node, fleet[node.name], seen[node.name], claim)
            requests.append(Request(KIND, node.name, wanted.params()))
            kind_of(KIND).check(requests[-1], view)
        for warning in warnings:
            console.err.print(f"[yellow]warning:[/] {escape(warning)}")
        console.confirm(f"Add {names} to the cluster {context.cluster}?", yes=yes)
        if logins:
            accounts.remember(ClusterRecords(context.management()), logins)
        with console.err.status(f"preparing {names}"):
            if bundle:
                repository.copy(
                    fleet, {name: one.report for name, one in seen.items()}, bundle, say
                )
            lacked = joining.install_packages(
                fleet, seen, view.services, view.catalogue, lambda line: say(escape(line))
            )
            for name, lack in lacked.items():
                for line in lack.lines(name):
                    say(f"[green]+[/] {escape(line)}")
        store, begun = ConsulStore(context.requests()), {}
        for request in requests:
            with joining.let_in(fleet[request.target], view.cluster, secrets):
                begun[request.target] = submit(store, request, view).operation
        return begun
    finally:
        fleet.close()


def say(line: str) -> None:
    """Print one line of progress."""
    console.err.print(f"  {line}")


def _emit(
    context: Context,
    nodes: Sequence[Node],
    done: dict[str, str],
    operations: dict[str, Operation],
    output: Format,
) -> None:
    found: list[dict[str, Any]] = []
    sentences = []
    for node in nodes:
        operation = operations.get(node.name)
        document = operation.model_dump(mode="json") if operation else None
        reason = done.get(node.name, "")
        found.append({"node": node.name, "done": reason, "operation": document})
        sentences.append(
            f"{KIND} {node.name}: {operation.state}  ({operation.id})"
            if operation
            else f"{reason}; nothing to do."
        )
    view = {"schema": SCHEMA, "cluster": context.cluster, "nodes": found}
    console.emit(view, output, lambda: console.out.print(escape("\n".join(sentences))))


def _raise_first(operations: Any) -> None:
    from bob.operations.watch import failure

    for operation in operations:
        if error := failure(operation):
            raise error


@dataclass(frozen=True)
class Options:
    """A node described by command-line options."""

    address: Sequence[str] = ()
    zone: str | None = None
    role: Sequence[str] = ()
    bmc: str | None = None
    bmc_password_file: Path | None = None

    @property
    def given(self) -> bool:
        """Whether any of these options was given."""
        return any((self.address, self.zone, self.role, self.bmc, self.bmc_password_file))


def new_nodes(
    context: Context, names: Sequence[str], file: Path | None, options: Options
) -> tuple[tuple[Node, ...], Ssh]:
    """Return the nodes to add and their SSH settings. Raises `UsageError`."""
    if len(set(names)) < len(names):
        raise UsageError("a node is listed twice", cure="List each node once.")
    if file is not None and options.given:
        raise UsageError(
            "describe the node in an inventory or with options, not both",
            cure="Leave out --file, or the options that describe the node.",
        )
    if file is not None:
        return _from_file(context, names, file)
    if len(names) > 1 or not options.address:
        addresses = " ".join(f"--address {network}=IP" for network in context.networks)
        raise UsageError(
            "the new nodes are not described anywhere",
            cure=f"Pass an inventory that lists them: bob add-node n6 -f cluster.yaml. Or describe "
            f"one node: bob add-node n6 {addresses} --zone b",
        )
    new = _from_options(names[0], options)
    return (new,), context.inventory("Pass an inventory: -f cluster.yaml").ssh


def block(node: Node) -> str:
    """Format the node as a YAML inventory entry, without its BMC password."""
    import yaml

    content = node.model_dump(mode="json", exclude_defaults=True, exclude={"bmc": {"password"}})
    return yaml.safe_dump([content], sort_keys=False)


def _from_file(context: Context, names: Sequence[str], file: Path) -> tuple[tuple[Node, ...], Ssh]:
    from bob.commands._cluster import load_cluster

    cluster = load_cluster(file)
    if cluster.name != context.cluster:
        raise UsageError(
            f"{file} describes the cluster {cluster.name!r}, not {context.cluster!r}",
            cure=f"Add --cluster {cluster.name}, or pass another file.",
        )
    known = {node.name: node for node in cluster.nodes}
    if missing := [name for name in names if name not in known]:
        raise UsageError(
            f"{file} has no node {', '.join(missing)}",
            cure="Add it under nodes; `bob inventory example` shows how.",
        )
    return tuple(known[name] for name in names), cluster.ssh


def _from_options(name: str, options: Options) -> Node:
    from pydantic import ValidationError

    from bob.members.joining import describe
    from inventory import Node

    content: dict[str, Any] = {"name": name, "addresses": dict(_pair(a) for a in options.address)}
    if options.zone:
        content["zone"] = options.zone
    if options.role:
        content["roles"] = list(options.role)
    if options.bmc:
        user, at, address = options.bmc.rpartition("@")
        if not at or options.bmc_password_file is None:
            raise UsageError(
                "a BMC needs a user and a password file",
                cure="For example: --bmc admin@10.0.0.116 --bmc-password-file /root/bmc",
            )
        content["bmc"] = {
            "address": address,
            "user": user,
            "password_file": str(options.bmc_password_file.absolute()),
        }
    try:
        return Node.model_validate(content)
    except ValidationError as error:
        raise UsageError(
            f"the node {name!r} is invalid: {describe(error)}",
            cure="See bob add-node --help.",
        ) from None


def _pair(text: str) -> tuple[str, str]:
    network, equals, address = text.partition("=")
    if not equals:
        raise UsageError(
            f"--address {text!r} names no network", cure="For example: --address mgmt=10.0.0.16"
        )
    return network, address
