"""Create and restore a cluster backup, including the safety checks of a restore."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path
from typing import BinaryIO

from bob import logs, paths
from bob.clients.api import Operator
from bob.clients.http import Unreachable
from bob.clients.nomad import Nomad
from bob.errors import DeadlinePassed, ScopeHeld, UsageError
from bob.members.removal.judge import VIRTUAL_MACHINES
from bob.members.servers.snapshot import write_whole
from bob.operations.file_store import alone
from bob.operations.kind import DATA_LOSS, SafetyCheck, refuse_guarded
from bob.operations.record import ConsulStore
from bob.paths import write_private
from bob.state.operator_context import CLUSTER_ID_FILE, Context
from bob.state.status.decide import control_plane_reasons, decide
from bob.state.status.snapshot import sense
from bob.upkeep.backup import content, keys, sealing
from bob.waiting import Deadline, wait_for
from inventory import Cluster, NetworkName
from inventory.names import COMPUTE

HEALTHY_SECONDS = 180.0
RAFT_SECONDS = 60.0  # a leader election takes at most 10 s
OLD_OPERATIONS = "old-operations"
OLD_TOKENS = "old-tokens"
UNKNOWN = b"Unknown allocation"
AT_WORK = ("running", "pending")

Say = Callable[[str], None]


def back_up(context: Context, file: Path, passphrase: bytes, say: Say) -> int:
    """Write a cluster backup to `file`, readable only by its owner. Return its size in bytes."""
    say("taking a snapshot of every Raft")
    with content.private_temporary() as archive:
        content.pack(context, archive)
        archive.seek(0)
        made = datetime.now(UTC).isoformat(timespec="seconds")
        label = sealing.Label(context.cluster, _own_id(context), made)
        say("encrypting")
        write_whole(file, lambda sink: sealing.seal(archive, sink, label, passphrase))
    return file.stat().st_size


def know_again(file: Path, passphrase: bytes) -> str:
    """Restore the workstation's state directory from a backup, and return the cluster's name.

    For a workstation that does not know the cluster. Raises `UsageError`. The directory is renamed
    into place only when complete. Leftovers of a refused `bob init` are moved aside: without a
    context, that run cannot have claimed any host.
    """
    with file.open("rb") as sealed, content.private_temporary() as archive:
        label = sealing.unseal(sealed, archive, str(file), passphrase)
        folder = paths.cluster_dir(label.cluster)
        part = folder.with_name(f"{folder.name}.restoring")
        content.unpack_operator(archive, str(file), part)
        if folder.exists():
            folder.rename(f"{folder}.before-{datetime.now(UTC):%Y%m%dT%H%M%SZ}")
        part.rename(folder)
    return label.cluster


def restore(
    context: Context,
    file: Path,
    passphrase: bytes,
    accepted: Collection[str],
    say: Say,
    adapt: Callable[[], None] = lambda: None,
) -> sealing.Label:
    """Restore a backup into the cluster that it was taken from.

    Returns once the nodes are healthy; see `await_services` for the services. Calls `adapt` as soon
    as the KV store is restored. Safe to rerun after any failure.

    Before changing anything, it may raise `UsageError` (wrong passphrase or cluster),
    `GuardRefused`, or `ScopeHeld` (an operation or another restore is running).
    """
    with (
        alone(context.folder, context.cluster),
        file.open("rb") as sealed,
        content.private_temporary() as archive,
    ):
        label = sealing.unseal(sealed, archive, str(file), passphrase)
        _same_cluster(context, label, file)
        parts = content.snapshots(archive, str(file))
        # Read the local state only once: after mgmt is restored, a concurrent command may overwrite
        # it with the backup's.
        last_index = content.last_index(parts, str(file))
        present, secrets, document = keys.before(context, last_index)
        former = content.inventory(archive, str(file))
        under_way = content.operations(archive, str(file))
        old_tokens = keys.some_are_old(context, present, secrets)
        found = guards(present, former, label.made, under_way, old_tokens=old_tokens)
        refuse_guarded(found, accepted)
        # After an interrupted run, the management token may be our only valid one.
        if unfinished := ConsulStore(context.management()).unfinished():
            raise ScopeHeld(
                f"operation {unfinished[0].id} ({unfinished[0].kind}) is running",
                cure="Wait for it, or end it with bob op abort; then try again.",
            )
        write_private(context.folder / keys.BEFORE, document)
        for name, operator in content.rafts(context).items():
            if name in parts:
                say(f"restoring {name.removesuffix(content.SNAPSHOT_ENDING)}")
                put_back(operator, parts[name], Deadline(RAFT_SECONDS))
            if (network := content.network_of(name)) is NetworkName.MGMT:
                keys.prevent_deletions(context, document)
            if network:
                say(f"reapplying every agent's ACLs on {network.value}")
                keys.keep_present(context, network, present, secrets)
            if network is NetworkName.MGMT:
                keys.keep_records(context, document)
                adapt()
        (context.folder / keys.BEFORE).unlink(missing_ok=True)
    say("waiting until the nodes are healthy")
    _await_healthy(context, services=False)
    return label


def await_services(context: Context, say: Say) -> None:
    """Wait until the restored services run. Raises `DeadlinePassed`."""
    say("waiting until the services are healthy")
    _await_healthy(context, services=True)
    if missing := replace_missing(context.nomad()):
        say(f"restarting {missing} instances")
        _await_healthy(context, services=True)


def put_back(operator: Operator, part: BinaryIO, deadline: Deadline) -> None:
    """Restore a Raft snapshot, retrying in case the leader changes. A repeat is harmless.

    Raises `Unreachable` if it still fails at the deadline.
    """
    faults: list[Unreachable] = []

    def done() -> bool:
        part.seek(0)
        try:
            operator.restore_snapshot(part)
        except Unreachable as error:
            faults.append(error)
            logs.get().warning("not restored", error=str(error))
            return False
        return True

    try:
        wait_for(done, what="restored", deadline=deadline, interval=2.0)
    except DeadlinePassed:
        raise faults[-1] from None


def _await_healthy(context: Context, *, services: bool) -> None:
    last = ""

    def healthy() -> bool:
        nonlocal last
        seen = sense(context)
        reasons = (
            decide(context, seen).reasons if services else control_plane_reasons(context, seen)
        )
        last = "; ".join(reasons)
        return not reasons

    try:
        wait_for(healthy, what="healthy", deadline=HEALTHY_SECONDS, interval=1.0)
    except DeadlinePassed as error:
        raise DeadlinePassed(
            f"the backup is restored, but the cluster is not healthy yet: {last}",
            cure="bob status shows what is missing.",
        ) from error


def _same_cluster(context: Context, label: sealing.Label, file: Path) -> None:
    own = _own_id(context)
    if (label.cluster, label.cluster_id) != (context.cluster, own):
        raise UsageError(
            f"{file} is a backup of another cluster: {label.cluster} ({label.cluster_id}), not "
            f"{context.cluster} ({own}); nothing was changed",
            cure="Choose the cluster with --cluster, or another file.",
        )


def _own_id(context: Context) -> str:
    return (context.folder / CLUSTER_ID_FILE).read_text(encoding="utf-8").strip()


def guards(
    present: Cluster,
    former: Cluster,
    made: str,
    under_way: Mapping[str, str],
    *,
    old_tokens: bool = False,
) -> Iterator[SafetyCheck]:
    """Yield the risks of a restore, as safety checks. Pure.

    `former` is the backup's inventory, `made` its time, and `under_way` the operations that were
    unfinished then, by id. `old_tokens` means that some agents may still use tokens from before the
    last rotation.
    """
    yield SafetyCheck(DATA_LOSS, f"every change to {present.name} since {made} would be lost")
    if under_way:
        yield SafetyCheck(
            OLD_OPERATIONS,
            f"the backup was taken during {', '.join(under_way.values())}: the robot would resume "
            "that at once",
            "Use another backup, or be ready to stop them with bob op abort: "
            f"{', '.join(under_way)}.",
        )
    if old_tokens:
        yield SafetyCheck(
            OLD_TOKENS,
            "bob rotate tokens was rolled back, and nodes that still have the old tokens would be "
            "locked out" + (", and kill their VMs" if present.compute_ha else ""),
            "Let bob rotate tokens finish first.",
        )
    known = _compute_hosts(former)
    late = [name for name in _compute_hosts(present) if name not in known]
    if present.compute_ha and late:
        yield SafetyCheck(
            VIRTUAL_MACHINES,
            f"the backup predates the compute hosts {', '.join(late)}: they could no longer renew "
            "their leases, and would kill their VMs within seconds",
            "Live-migrate these VMs to other hosts first.",
        )


def _compute_hosts(cluster: Cluster) -> list[str]:
    return [node.name for node in cluster.nodes if COMPUTE in node.roles]


def replace_missing(nomad: Nomad) -> int:
    """Reschedule allocations that Nomad lists as running but no client runs. Return the count.

    Clients poll for changes since the last index they saw. A restored Nomad reports none, so
    allocations stopped after the backup would appear to run indefinitely (measured). This asks each
    client directly and stops the allocations that it does not know, so that Nomad replaces them.
    Idempotent.
    """
    found = nomad.http.request("GET", "/v1/allocations", params={"namespace": "*"}).json()
    missing = [
        one
        for one in found
        if one["DesiredStatus"] == "run"
        and one["ClientStatus"] in AT_WORK
        and _unknown(nomad, one["ID"], one["Namespace"])
    ]
    for one in missing:
        path, params = f"/v1/allocation/{one['ID']}/stop", {"namespace": one["Namespace"]}
        nomad.http.request("PUT", path, params=params)
    return len(missing)


def _unknown(nomad: Nomad, identity: str, namespace: str) -> bool:
    """Return whether the client reports the allocation as unknown. Nomad handles dead clients."""
    answer = nomad.http.request(
        "GET",
        f"/v1/client/allocation/{identity}/stats",
        params={"namespace": namespace},
        accept=(HTTPStatus.NOT_FOUND,),
    )
    return answer.status == HTTPStatus.NOT_FOUND and UNKNOWN in answer.body
