"""Runs an OpenStack service whose parent process checks its workers once a second.

    supervisor.py MODULE PROGRAM    like: supervisor.py glance.cmd.api glance-api

Under eventlet it would check a hundred times a second, which is most of an idle service's CPU.
"""

from __future__ import annotations

import os
import sys
import time
from importlib import import_module
from typing import Any

CHECK_SECONDS = 1.0


def wait() -> tuple[int, int]:
    """Wait for a child to exit, like `os.wait`."""
    while not (ended := os.waitpid(0, os.WNOHANG))[0]:
        time.sleep(CHECK_SECONDS)
    return ended


def main() -> None:
    """Run the service. Import it before patching, as it monkey-patches the standard library."""
    _, module, *sys.argv = sys.argv
    service = import_module(module)
    if oslo := sys.modules.get("oslo_service.service"):
        supervise = oslo.ProcessLauncher.wait

        def slowly(launcher: Any) -> Any:
            launcher.wait_interval = CHECK_SECONDS
            return supervise(launcher)

        oslo.ProcessLauncher.wait = slowly
    os.wait = wait
    sys.exit(service.main())


if __name__ == "__main__":
    main()
