"""Removes backups from an append-only target, running on a host outside the cluster.

An intruder in the cluster can add backups with any date and content. The retention rules therefore
come from this host, the cluster's rules can only extend them, and recent backups never expire.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from bob.backups import removal, restic, verifying
from bob.backups.catalog import CLOUD, Backup
from bob.backups.index import InMemory
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd
from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged
from bob.backups.retention import PERIODS, Rules
from bob.backups.store import Store
from bob.backups.target import Target


@contextmanager
def opened(target: Target) -> Iterator[Repositories]:
    """Open a target without a cluster, and read all its repositories."""
    with restic.opened(target, Runner()) as repository:
        whole = Repositories(Store(target.url, repository, Rbd(repository.runner)), InMemory())
        whole.refresh()
        yield whole


def rules(
    target: Repositories, keep: Mapping[str, int], until: float, keep_deleted: float
) -> Rules:
    """Combine `keep` with the per-VM and per-project rules in the newest cluster backup.

    A subject counts as deleted if that backup does not list it and its own newest backup predates
    `keep_deleted` (0 disables this). Also sets the target's time zone.
    """
    newest = [each[-1] for each in target.index.histories()]
    cloud = max((b for b in newest if b.kind == CLOUD), key=lambda each: each.id, default=None)
    if cloud is None:
        return Rules(keep, until=until)
    described = target.store(cloud.repository).description(cloud)
    target.first.zone = described.get("zone", "")
    own = {
        key: {u: max(keep.get(u, 0), each.get(u, 0)) for u in PERIODS if u in keep or each.get(u)}
        for key, each in described.get("keep", {}).items()
    }
    unlisted = (b for b in newest if b.kind != CLOUD and b.subject not in described["subjects"])
    return Rules(keep, own, {b.subject for b in unlisted if b.time < keep_deleted}, until)


def expired(target: Repositories, chosen: Rules) -> list[Backup]:
    """List what `removal.expire` would delete."""
    listing = target.refresh()
    return [each for *found, _ in removal.expired(target, chosen, listing) for each in found]


def repair(target: Repositories) -> set[str]:
    """Verify all backups, and delete the damaged ones; return their ids."""
    numbers = range(1, target.count() + 1)
    marked = {ident for each in numbers for ident in verifying.verify(target, each).faults}
    for _ in numbers:  # each repository may reveal further damage
        with suppress(Damaged):
            return removal.repair(target, {*marked}, marked.update)
    return removal.repair(target, {*marked}, marked.update)
