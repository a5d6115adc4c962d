"""Anonymous files in memory, which disappear with their last descriptor."""

from __future__ import annotations

import os

CLOSE_ON_EXEC = 1  # MFD_CLOEXEC


def create(name: str) -> int:
    """Create a memfd and return its descriptor.

    Pythons that were built for an old glibc, such as conda's, lack `os.memfd_create`.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    import ctypes

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), CLOSE_ON_EXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
