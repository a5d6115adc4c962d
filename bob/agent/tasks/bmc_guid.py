"""Report the GUID of this host's BMC, as read from the host itself.

result    {"guid": 32 hex digits, "why": "", "macs": of its NICs}, or an empty GUID and the reason

The GUID is the only proof that an address belongs to this host's BMC and not to another's.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

from bob.agent.work import Work
from bob.errors import BobError

NAME = "bmc-guid"


def run(work: Work) -> dict[str, Any]:
    """Return the GUID, or why it cannot be read."""
    from computeha.node import ipmi

    macs = set()
    for file in Path("/sys/class/net").glob("*/address"):
        for each in (file, file.with_name("bonding_slave") / "perm_hwaddr"):
            with suppress(OSError):
                macs.add(each.read_text().strip())
    found = {"guid": "", "why": "", "macs": sorted(macs - {""})}
    try:
        return found | {"guid": ipmi.guid()}
    except BobError as error:
        return found | {"why": f"{error} {error.cure}".strip()}
