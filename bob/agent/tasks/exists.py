"""Check whether a path exists on this host.

args      {"path": "/mnt/backups"}
result    {"exists": bool}
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work

NAME = "exists"


def run(work: Work) -> dict[str, Any]:
    """Test the path in a child process, because a mount may hang."""
    return {"exists": not work.machine.run("test", "-e", work.args["path"], timeout=30.0).code}
