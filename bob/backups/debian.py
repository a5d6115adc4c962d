"""Python bindings that only Debian packages. Bob's own processes do not see those by default."""

from __future__ import annotations

import importlib
import sys
from typing import Any

PACKAGES = "/usr/lib/python3/dist-packages"


def debian_module(name: str) -> Any:
    """Import one. Only for a process that does nothing else."""
    sys.path.append(PACKAGES)
    return importlib.import_module(name)
