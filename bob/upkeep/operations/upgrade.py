"""`upgrade`: other versions of Consul, Nomad and Bob itself, while everything runs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from bob.errors import UsageError
from bob.members.servers.judge import refuse_sick
from bob.members.servers.snapshot import Snapshot
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.provision.agents import BOB_UNIT
from bob.state.view import ClusterView
from bob.upkeep.upgrade.steps import ACTIVATE, NoteVersions, WriteFiles, has_programs
from inventory.model import Versions

VERSION_SKEW = "version-skew"

# Minor versions after which the makers went on with the next major version.
LAST_MINORS = {("consul", 1): 22, ("nomad", 1): 11}


class Upgrade(Kind):
    """The parameters: `versions` by field of the inventory; where they lie: `programs` by name.

    `others` has by node what lies elsewhere: Bob is made for the Python of each host. `nodes` are
    those that have them.
    """

    name = "upgrade"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """See `Kind.scopes`: nobody may change servers meanwhile."""
        return ("cluster", "servers")

    def check(self, request: Request, view: ClusterView) -> None:
        if not request.params.get("programs"):
            raise UsageError(
                "the new binaries are not on the nodes yet", cure="Copy them with: bob upgrade"
            )
        refuse_older(request.params.get("versions", {}), view.cluster.versions)
        refuse_sick(view)

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        return skews(request.params.get("versions", {}), view.cluster.versions)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        late = [n for n in view.specs if not (view.alive(n) and has_programs(request.params, n))]
        if late:
            yield (
                f"{', '.join(late)}: down or not staged, so not upgraded; "
                "run bob upgrade again later"
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        given = request.params.get("programs") or {}
        activated = (step for step in ACTIVATE if step.program in given)
        files = [WriteFiles(request.target)] if BOB_UNIT in given else []
        return Snapshot(), *activated, *files, NoteVersions()


KIND = Upgrade()


def refuse_older(wanted: Mapping[str, str], running: Versions) -> None:
    """Raise `UsageError` for a version below the one that runs; `wanted` by field of `running`."""
    for field, version in wanted.items():
        now = getattr(running, field)
        if _numbers(version) < _numbers(now):
            raise UsageError(
                f"{field} {now} cannot be downgraded to {version}: an older version may not read "
                "the data of a newer one",
                cure=f"Set {now} or a later version in the inventory.",
            )


def skews(wanted: Mapping[str, str], running: Versions) -> Iterator[SafetyCheck]:
    """What leaves out versions that the makers of the programs would have us go through."""
    for field, version in wanted.items():
        now = getattr(running, field)
        (major, minor, *_), (old_major, old_minor, *_) = _numbers(version), _numbers(now)
        after = (old_major, old_minor + 1)
        if major > old_major and LAST_MINORS.get((field, old_major)) == old_minor:
            after = (old_major + 1, 0)
        if (major, minor) > after:
            yield SafetyCheck(
                VERSION_SKEW,
                f"{field} {version} is more than one minor version ahead of {now}",
                f"Upgrade to {field} {after[0]}.{after[1]} first.",
            )


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.partition("-")[0].partition("+")[0].split("."))
