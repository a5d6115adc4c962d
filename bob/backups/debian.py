"""Access to Python bindings that only Debian packages, which are not on Bob's default path."""

from __future__ import annotations

import importlib
import sys
from typing import Any

PACKAGES = "/usr/lib/python3/dist-packages"


def debian_module(name: str) -> Any:
    """Import a Debian-packaged module. Changes `sys.path`, so use only in a dedicated process."""
    sys.path.append(PACKAGES)
    return importlib.import_module(name)
