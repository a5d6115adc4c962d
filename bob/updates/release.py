"""What an upgrade to the next Debian release changes on a host. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Any

from bob.errors import UsageError
from bob.machine.debian import RELEASES, Debian, named

# What a host needs besides the packages that Bob installs. Bob's own code is built for the old
# Python until the next `bob upgrade`.
_HOST = re.compile(
    r"python3\.\d+|openssh-server|sudo|ifupdown2?|ifenslave|docker-ce|multipath-tools"
)
_REMOVAL = re.compile(r"^Remv ([^\s:]+)", re.MULTILINE)


def request(version: str, hosts: Sequence[str], servers: Collection[str]) -> dict[str, Any]:
    """Return the parameters of an upgrade. Servers come first, since they run Ceph's monitors."""
    if (target := named(version)) != RELEASES[-1]:
        raise UsageError(
            f"hosts cannot be moved to Debian {target.version}",
            cure=f"Use --debian {RELEASES[-1].version}.",
        )
    return {"hosts": sorted(hosts, key=lambda name: name not in servers), "debian": target.version}


def with_release(sources: str, target: Debian) -> str:
    """Switch the suites in a file of apt sources, in either format. URLs and key files stay."""
    earlier = "|".join(each.codename for each in RELEASES[: RELEASES.index(target)])
    suite = re.compile(rf"(?<=[\s:])(?:{earlier})(?=(-[a-z-]+)?(\s|$))")
    return suite.sub(target.codename, sources) if earlier else sources


def essential_removals(simulation: str, own: Collection[str]) -> list[str]:
    """List the packages that the host needs, and that `apt-get --simulate` would remove."""
    return sorted(
        name for name in _REMOVAL.findall(simulation) if name in own or _HOST.fullmatch(name)
    )
