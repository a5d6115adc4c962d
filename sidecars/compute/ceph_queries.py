"""Replaces nova-compute's calls to the `ceph` CLI with librados, which is ten times faster.

Every VM start makes at least three such calls.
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
    """A proxy for `processutils` that serves Ceph queries through librados.

    On failure it falls back to the CLI, so that Nova gets the usual error.
    """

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
    """Patch Nova. Call this before nova-compute starts."""
    from nova.storage import rbd_utils

    rbd_utils.processutils = Processes(rbd_utils.processutils)
