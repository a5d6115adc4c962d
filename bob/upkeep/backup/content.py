"""The content of a backup: a tar archive with these members.

consul-<network>.snap   each network's Raft snapshot: KV, tokens, registrations
nomad.snap              jobs, nodes, variables
operations.json         unfinished operations, which a restore would resume
operator/<file>         the workstation's files: secrets, CAs, inventory
"""

from __future__ import annotations

import io
import json
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import BinaryIO

from bob.clients.api import Operator
from bob.clients.consul import Consul
from bob.clients.snapshots import snapshot_fault
from bob.errors import UsageError
from bob.operations.record import ConsulStore
from bob.operations.step import OperationContext
from bob.paths import private_folder, write_private
from bob.provision.secrets import dump
from bob.state.operator_context import (
    CLUSTER_ID_FILE,
    CONTEXT_FILE,
    INVENTORY_FILE,
    SECRETS_FILE,
    Context,
    inventory_content,
)
from inventory import Cluster, NetworkName

OPERATOR = "operator"
OPERATIONS = "operations.json"
SNAPSHOT_ENDING = ".snap"
AUTHORITIES = tuple(
    f"pki/{name}-ca{half}.pem" for name in ("consul", "nomad") for half in ("", "-key")
)
OWN_FILES = (CLUSTER_ID_FILE, SECRETS_FILE, INVENTORY_FILE, CONTEXT_FILE, *AUTHORITIES)


def rafts(context: Context) -> Mapping[str, Operator]:
    """Return a management client for each Raft cluster, by archive member name."""
    consul = {_member_of(net): context.management(net).operator for net in context.networks}
    return {**consul, f"nomad{SNAPSHOT_ENDING}": context.nomad().operator}


def network_of(member: str) -> NetworkName | None:
    """Return the network of a Consul snapshot in the archive, or None for Nomad's snapshot."""
    return next((network for network in NetworkName if _member_of(network) == member), None)


def pack(context: Context, sink: BinaryIO) -> None:
    """Write the archive on a workstation."""
    places = {name: context.folder / name for name in OWN_FILES}
    files = {name: place.read_bytes() for name, place in places.items() if place.exists()}
    _pack(rafts(context), lambda: _under_way(context.management()), files, sink)


def pack_as_robot(context: OperationContext, cluster_id: str, sink: BinaryIO) -> None:
    """Write the archive on the leader, generating the workstation's files from Consul's records."""
    view, authorities = context.view(), context.records.authorities()
    pairs = authorities.consul, authorities.nomad
    files = {
        CLUSTER_ID_FILE: f"{cluster_id}\n".encode(),
        SECRETS_FILE: dump(context.records.secrets()),
        INVENTORY_FILE: inventory_content(view.cluster),
        CONTEXT_FILE: Context.of(view.cluster, view.servers).content(),
        **dict(zip(AUTHORITIES, (h for p in pairs for h in (p.certificate, p.key)), strict=True)),
    }
    operators: dict[str, Operator] = {
        _member_of(net): consul.operator for net, consul in context.networks.items()
    }
    operators[f"nomad{SNAPSHOT_ENDING}"] = context.nomad.operator
    _pack(operators, lambda: _under_way(context.consul), files, sink)


def _pack(
    operators: Mapping[str, Operator],
    unfinished: Callable[[], dict[str, str]],
    files: Mapping[str, bytes],
    sink: BinaryIO,
) -> None:
    """Write the tar archive. Consul on mgmt comes first, because it holds the robot's records."""
    under_way = unfinished()
    with tarfile.open(fileobj=sink, mode="w") as archive:
        for name, operator in operators.items():
            with private_temporary() as snapshot:
                operator.save_snapshot(snapshot)
                _add(archive, name, snapshot)
        under_way |= unfinished()  # an operation that started meanwhile may be in the snapshot
        _add(archive, OPERATIONS, io.BytesIO(json.dumps(under_way).encode()))
        for name, content in files.items():
            _add(archive, f"{OPERATOR}/{name}", io.BytesIO(content))


def snapshots(archive: BinaryIO, name: str) -> dict[str, BinaryIO]:
    """Return the snapshots. Raises `UsageError` if one is incomplete or Nomad's is missing."""
    found = {
        member: part for member, part in _members(archive, name) if member.endswith(SNAPSHOT_ENDING)
    }
    if f"nomad{SNAPSHOT_ENDING}" not in found:
        raise UsageError(f"{name} contains no Nomad snapshot", cure="Use another copy of it.")
    for member, part in found.items():
        if fault := snapshot_fault(part):
            raise UsageError(
                f"{name}: {member} is incomplete: {fault}",
                cure="Use another copy of it, or an older backup.",
            )
    return found


def last_index(parts: Mapping[str, BinaryIO], name: str) -> int:
    """Return the Raft index of the mgmt snapshot. No key in it has a higher one."""
    snapshot = dict(_members(parts[_member_of(NetworkName.MGMT)], name))
    return int(json.load(snapshot["meta.json"])["Index"])


def operations(archive: BinaryIO, name: str) -> dict[str, str]:
    """Return the unfinished operations by id, like "remove-node n4"; empty if not recorded."""
    part = _member(archive, name, OPERATIONS)
    told: dict[str, str] = json.load(part) if part else {}
    return told


def inventory(archive: BinaryIO, name: str) -> Cluster:
    """Return the inventory in the backup. Raises `UsageError` if it is missing."""
    if part := _member(archive, name, f"{OPERATOR}/{INVENTORY_FILE}"):
        return Cluster.model_validate_json(part.read())
    raise UsageError(f"{name} contains no inventory", cure="Use another copy of it.")


def unpack_operator(archive: BinaryIO, name: str, folder: Path) -> None:
    """Extract the workstation's files into `folder`, which must not contain them yet."""
    private_folder(folder)
    for member, part in _members(archive, name):
        place = PurePosixPath(member)
        if place.parts[0] != OPERATOR:
            continue
        if (inner := str(place.relative_to(OPERATOR))) not in OWN_FILES:
            raise UsageError(
                f"{name} contains an unexpected file: {member}", cure="Do not trust it."
            )
        private_folder((folder / inner).parent)
        write_private(folder / inner, part.read())


@contextmanager
def private_temporary() -> Iterator[BinaryIO]:
    """Yield an anonymous temporary file that only its owner can read, deleted on exit."""
    with tempfile.TemporaryFile() as handle:
        yield handle


def _under_way(consul: Consul) -> dict[str, str]:
    unfinished = ConsulStore(consul).unfinished()
    return {operation.id: f"{operation.kind} {operation.target}" for operation in unfinished}


def _member_of(network: NetworkName) -> str:
    return f"consul-{network.value}{SNAPSHOT_ENDING}"


def _member(archive: BinaryIO, name: str, wanted: str) -> BinaryIO | None:
    return next((part for member, part in _members(archive, name) if member == wanted), None)


def _members(archive: BinaryIO, name: str) -> Iterator[tuple[str, BinaryIO]]:
    archive.seek(0)
    try:
        with tarfile.open(fileobj=archive, mode="r:*") as opened:
            for member in opened.getmembers():
                part = opened.extractfile(member)
                if part is not None:
                    yield member.name, io.BytesIO(part.read())
    except tarfile.TarError as error:
        raise UsageError(f"{name} is damaged: {error}", cure="Use another copy of it.") from error


def _add(archive: tarfile.TarFile, name: str, content: BinaryIO) -> None:
    content.seek(0, io.SEEK_END)
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = content.tell(), 0o600
    content.seek(0)
    archive.addfile(entry, content)
