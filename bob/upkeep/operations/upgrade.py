"""`upgrade`: a rolling upgrade of Consul, Nomad and Bob itself."""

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
from bob.version import numbers
from inventory.model import Versions

VERSION_SKEW = "version-skew"

# The last minor version of each upstream major version.
LAST_MINORS = {("consul", 1): 22, ("nomad", 1): 11}


class Upgrade(Kind):
    """Activate the staged programs on every node.

    Parameters: `versions` (by inventory field), `programs` (staged paths by program name), `others`
    (per-node paths that differ, as Bob is built for each host's Python) and `nodes` (where the
    programs were staged).
    """

    name = "upgrade"
    installs_bob = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock the cluster and "servers", which must not change during an upgrade."""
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
    """Raise `UsageError` for a downgrade. `wanted` is keyed by the field names of `running`."""
    for field, version in wanted.items():
        now = getattr(running, field)
        if numbers(version) < numbers(now):
            raise UsageError(
                f"{field} {now} cannot be downgraded to {version}: an older version may not read "
                "the data of a newer one",
                cure=f"Set {now} or a later version in the inventory.",
            )


def skews(wanted: Mapping[str, str], running: Versions) -> Iterator[SafetyCheck]:
    """Object to each upgrade that skips a minor version, against upstream's advice."""
    for field, version in wanted.items():
        now = getattr(running, field)
        (major, minor, *_), (old_major, old_minor, *_) = numbers(version), numbers(now)
        after = (old_major, old_minor + 1)
        if major > old_major and LAST_MINORS.get((field, old_major)) == old_minor:
            after = (old_major + 1, 0)
        if (major, minor) > after:
            yield SafetyCheck(
                VERSION_SKEW,
                f"{field} {version} is more than one minor version ahead of {now}",
                f"Upgrade to {field} {after[0]}.{after[1]} first.",
            )
