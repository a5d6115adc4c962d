"""Uploads the workstation's images during a cloud deployment.

The operation does not depend on the upload. The workstation writes its progress to a key as a
heartbeat; when that stops, a host builds the missing images.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from bob import logs
from bob.clients.consul import Consul
from bob.errors import BobError
from bob.keys import UPLOADS

BEAT_SECONDS = 3.0
SILENT_SECONDS = 60.0  # heartbeat timeout
OVER = b"over"


@contextmanager
def uploading(
    management: Consul, operation: str, send: Callable[[Callable[[str], None]], object]
) -> Iterator[None]:
    """Run `send` in the background during the block, passing it a progress callback."""
    key, over = UPLOADS + operation, threading.Event()
    progress = "waiting for the registry"

    def say(text: str) -> None:
        nonlocal progress
        progress = text

    def work() -> None:
        try:
            send(say)
        except (BobError, OSError) as error:
            logs.get().warning("images not uploaded; a host builds them", error=str(error))
        finally:
            over.set()

    def beat() -> None:
        count = 0
        while not over.is_set():
            count += 1
            with suppress(BobError):  # Consul ignores a write that changes nothing
                management.kv.put(key, f"{progress} ({count * BEAT_SECONDS:.0f} s)")
            over.wait(BEAT_SECONDS)
        with suppress(BobError):  # on failure, the heartbeat times out
            management.kv.put(key, OVER)

    heart = threading.Thread(target=beat, daemon=True)
    heart.start()
    threading.Thread(target=work, daemon=True).start()
    try:
        yield
    finally:
        over.set()
        heart.join(BEAT_SECONDS)
