"""Removes backups from an append-only target, on a machine outside the cluster.

An intruder in the cluster can add backups with any date and content. So the rules come from this
machine, the cluster's own can only keep more, and no recent backup is removed at all.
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
    """Add the rules of single VMs and projects from the cluster's newest backup to `keep`.

    A subject counts as deleted if its newest backup is older than `keep_deleted`, unless that is 0,
    and the cluster's newest does not list it. Also sets the target's time zone.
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
    for _ in numbers:  # each repository may turn out to have more
        with suppress(Damaged):
            return removal.repair(target, {*marked}, marked.update)
    return removal.repair(target, {*marked}, marked.update)
