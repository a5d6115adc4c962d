"""The version of Bob on each node, which bob-agent publishes as a tag of its Consul service."""

from __future__ import annotations

from collections.abc import Iterable

from bob import __version__, version
from bob.clients.consul import Check
from bob.errors import UsageError

SERVICE, TAG = "bob", "version="
UNNUMBERED = "0.3.0 or older"


def own_tag() -> str:
    """Return the service tag for this version."""
    return TAG + version.full()


def by_node(checks: Iterable[Check]) -> dict[str, str]:
    """Return each node's version. Releases before 0.4.0 publish none."""
    return {
        check.node: tag.removeprefix(TAG)
        for check in checks
        if check.service_name == SERVICE
        for tag in check.service_tags
        if tag.startswith(TAG)
    }


def refuse_downgrade(running: Iterable[str], wanted: str = __version__) -> None:
    """Raise `UsageError` if a running version is newer than `wanted`. Commits are not compared."""
    newest = max(running, key=version.numbers, default="")
    if version.numbers(newest) > version.numbers(wanted):
        raise UsageError(
            f"the cluster runs Bob {newest}, which cannot be downgraded to {wanted}: an older "
            "version may not read the data of a newer one",
            cure=f"Install Bob {newest} or later on this workstation.",
        )
