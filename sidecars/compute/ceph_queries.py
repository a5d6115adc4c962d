"""Answers nova-compute's calls of the program `ceph` through librados, in a tenth of the time.

Each start of a VM makes at least three of them.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

QUERIES = (("df",), ("mon", "dump"))
FORMAT = "--format=json"
SECONDS = "20"


def _ask(words: Sequence[str], options: dict[str, str]) -> str | None:
    import rados

    limits = {"client_mount_timeout": SECONDS, "rados_mon_op_timeout": SECONDS}
    try:
        with rados.Rados(options["--id"], conffile=options["--conf"], conf=limits) as cluster:
            command = json.dumps({"prefix": " ".join(words), "format": "json"})
            code, output, _ = cluster.mon_command(command, b"")
    except rados.Error:
        return None
    return None if code else str(output.decode())


class Processes:
    """In place of `processutils`. After an error the program runs, so Nova gets the usual one."""

    def __init__(self, real: Any) -> None:
        self._real = real

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    def execute(self, *argv: str, **settings: Any) -> Any:
        from eventlet import tpool

        for words in QUERIES:
            if argv[:-4] == ("ceph", *words, FORMAT):
                options = dict(zip(argv[-4::2], argv[-3::2], strict=True))
                if output := tpool.execute(_ask, words, options):
                    return output, ""
        return self._real.execute(*argv, **settings)


def install() -> None:
    """Call it before nova-compute starts."""
    from nova.storage import rbd_utils

    rbd_utils.processutils = Processes(rbd_utils.processutils)
