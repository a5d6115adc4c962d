"""Returns the agent's freed memory to the kernel.

glibc shrinks a heap only from its end, so one live block keeps all free pages below it resident.
"""

from __future__ import annotations

import ctypes
from functools import partial

from bob.daemon.parts import Works, repeated

SECONDS = 10.0


def works() -> Works:
    """Return the worker that trims the heaps."""
    trim = partial(ctypes.CDLL(None).malloc_trim, ctypes.c_size_t(0))
    return repeated("heap", trim, SECONDS, ())
