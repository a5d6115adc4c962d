"""Whether a path exists on this host. A child looks, because a mount may hang.

args      {"path": "/mnt/backups"}
result    {"exists": bool}
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work

NAME = "exists"


def run(work: Work) -> dict[str, Any]:
    """See above."""
    return {"exists": not work.machine.run("test", "-e", work.args["path"], timeout=30.0).code}
