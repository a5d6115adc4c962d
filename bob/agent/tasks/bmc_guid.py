"""Report the GUID of this host's BMC, as read from the host itself.

result    {"guid": 32 hex digits, "why": ""}, or an empty GUID and the reason

The GUID is the only proof that an address belongs to this host's BMC and not to another's.
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work
from bob.errors import BobError

NAME = "bmc-guid"


def run(work: Work) -> dict[str, Any]:
    """Return the GUID, or why it cannot be read."""
    from computeha.node import ipmi

    try:
        return {"guid": ipmi.guid(), "why": ""}
    except BobError as error:
        return {"guid": "", "why": f"{error} {error.cure}".strip()}
