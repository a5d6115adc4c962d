"""Run `bob reset`: wipe a cluster's hosts and archive its state directory.

The hosts are wiped concurrently over SSH, which needs none of their agents.

The state directory moves to ~/.local/state/bob/reset/<name>-<time>/, readable only by its owner.
Its secrets still matter: the cluster's backups restore only into a cluster with the same identity,
and an unreachable host keeps the secrets until it is wiped.
"""

from __future__ import annotations

import enum
import shutil
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from bob import paths
from bob.clients.ssh import Fleet, Host, make_fleet
from bob.errors import BobError, Temporary, Unfinished, UsageError
from bob.operations.file_store import alone
from bob.paths import private_folder, read_private
from bob.provision.host import setup
from bob.provision.host_report import CLAIM_FILE
from bob.provision.wiping import BARE, OF_ANOTHER_CLUSTER, WIPED, let_go_script, wipe_script
from bob.state.operator_context import (
    CLUSTER_ID_FILE,
    CONTEXT_FILE,
    Context,
    kept_inventory,
    unchoose,
)
from inventory import Cluster, NetworkName

NOT_WIPED = "not-wiped"
FOLDER = "reset"
SECONDS = 300.0  # a unit that does not stop is killed after 90 s


class Outcome(enum.StrEnum):
    """The outcome of wiping a host."""

    WIPED = "wiped"
    BARE = "bare before"
    FOREIGN = "of another cluster"
    UNREACHABLE = "not reachable"
    FAILED = "failed"


@dataclass(frozen=True)
class HostResult:
    """A host's outcome. `reason` is the error, or names the cluster that owns the host."""

    outcome: Outcome
    reason: str = ""

    @property
    def left(self) -> bool:
        """Whether the host may still hold some of the cluster's state."""
        return self.outcome in (Outcome.UNREACHABLE, Outcome.FAILED)


def wipe_all(
    fleet: Fleet, claim: str, told: Callable[[str, HostResult], None]
) -> Mapping[str, HostResult]:
    """Wipe every host with this `claim` ("<cluster> <id>"), calling `told` as each finishes.

    Host failures are returned, never raised. Hosts of other clusters are left untouched.
    """
    script, cluster = wipe_script(claim, erase_osds=True), claim.split()[0]
    let_go = let_go_script(claim)
    fleet.attempt(lambda host: host.run(let_go))  # unreachable hosts are reported below

    def wipe(host: Host) -> HostResult:
        result = _wipe(host, script, cluster)
        told(host.name, result)
        return result

    return fleet.each(wipe)


def _wipe(host: Host, script: str, cluster: str) -> HostResult:
    try:
        answer = host.run(script, timeout=SECONDS, check=False)
        if answer.code == OF_ANOTHER_CLUSTER:
            return HostResult(Outcome.FOREIGN, answer.stdout.strip())
        said = answer.stdout.strip()
        if answer.code or said not in (BARE, WIPED):
            return HostResult(Outcome.FAILED, answer.stderr.strip()[-500:] or said)
        if said == BARE:
            return HostResult(Outcome.BARE)
        setup.forbid_login(host, cluster)
        return HostResult(Outcome.WIPED)
    except Temporary as error:
        return HostResult(Outcome.UNREACHABLE, str(error))
    except BobError as error:
        return HostResult(Outcome.FAILED, str(error))


@dataclass(frozen=True)
class Reset:
    """The result for each host, and the directory where the secrets were archived."""

    hosts: Mapping[str, HostResult]
    kept: Path


def inventory_of(cluster: str) -> Cluster | None:
    """Return the workstation's inventory of a cluster, or None if its state directory has none.

    Raises `UsageError` if the cluster is not known on this workstation.
    """
    folder = paths.cluster_dir(cluster)
    if not folder.is_dir():
        raise UsageError(
            f"cluster {cluster!r} is not known on this workstation (no {folder})",
            cure="Run this on the workstation, and as the user, that ran bob init.",
        )
    return kept_inventory(folder)


def reset(
    cluster: Cluster, accepted: Collection[str], told: Callable[[str, HostResult], None]
) -> Reset:
    """Wipe every host of `cluster` and archive its state directory.

    Raises `Unfinished`, naming the hosts that could not be wiped, or `UsageError` if the cluster id
    that identifies its hosts is missing. In both cases the state directory stays for another run.
    Accepting `not-wiped` overrides both.
    """
    folder = paths.cluster_dir(cluster.name)
    with alone(folder, cluster.name):
        hosts: Mapping[str, HostResult] = {}
        held = read_private(folder / CLUSTER_ID_FILE)
        # Without a context, no host was ever claimed.
        if not held and (folder / CONTEXT_FILE).exists() and NOT_WIPED not in accepted:
            raise UsageError(
                f"{folder / CLUSTER_ID_FILE} does not exist, so no host can be wiped",
                cure=f"Restore a copy, or write the last word of {CLAIM_FILE} on any host of "
                f"{cluster.name} into it. To leave all hosts untouched: --accept {NOT_WIPED}",
            )
        if held:
            fleet = make_fleet(cluster, folder)
            try:
                hosts = wipe_all(fleet, f"{cluster.name} {held.decode().strip()}", told)
            finally:
                fleet.close()
        left = [name for name, result in hosts.items() if result.left]
        if left and NOT_WIPED not in accepted:
            raise Unfinished(
                f"{', '.join(left)} could not be wiped; all other hosts are wiped",
                cure=f"Bring them up and run the same command again. If they will never return: "
                f"--accept {NOT_WIPED}",
            )
        return Reset(hosts, put_aside(cluster.name, datetime.now(UTC)))


def put_aside(cluster: str, now: datetime) -> Path:
    """Archive the cluster's state directory, so that it is no longer known. Return the new path.

    `now` is in UTC.
    """
    place = private_folder(paths.state_dir() / FOLDER) / f"{cluster}-{now:%Y%m%dT%H%M%SZ}"
    paths.cluster_dir(cluster).rename(place)
    unchoose(cluster)
    return place


def forget(cluster: str, hosts: Mapping[str, str]) -> bool:
    """Delete the state directory of a cluster whose hosts are gone. Return True if deleted.

    `hosts` maps the destroyed hosts' names to mgmt addresses. If the cluster has any other node,
    the directory stays, because its secrets are the only access to that cluster.
    """
    try:
        known = Context.read(cluster)
    except UsageError:
        return False
    nodes = {node.name: str(node.addresses[NetworkName.MGMT]) for node in known.nodes}
    if not nodes.items() <= hosts.items():
        return False
    shutil.rmtree(known.folder)
    unchoose(cluster)
    return True
