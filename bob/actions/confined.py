"""Runs an import as an unprivileged service, so that no parser sees a foreign disk as root."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bob.actions import child
from bob.cloud.connection import connected
from bob.diskimages.files import Workspace
from bob.errors import Permanent
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.vms.session import Session

SCRATCH = Path("/var/tmp")  # noqa: S108 - private to the service, and deleted with it
LARGEST, KEEP_FREE = 2**41, 0.15  # Consul and MariaDB may be on the same disk
CONFINEMENT = (
    "DynamicUser=yes",
    "PrivateTmp=yes",
    "PrivateDevices=yes",
    "ProtectHome=yes",
    "CapabilityBoundingSet=",
    "MemoryMax=2G",
    "CPUWeight=20",
    "IOWeight=20",
    f"Environment=HOME={SCRATCH}",
)


def run(
    module: str, login: Mapping[str, str], arguments: Mapping[str, Any], seconds: float
) -> None:
    """Run a module as the service, which ends with the caller's unit. Raises `Permanent`."""
    own = re.findall(r"[^/]+\.scope$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)[-1]
    limits = f"BindsTo={own}", f"After={own}", f"RuntimeMaxSec={seconds:.0f}"
    properties = (f"--property={each}" for each in (*CONFINEMENT, *limits))
    ca = Path(login["cacert"]).read_text() if "cacert" in login else ""
    ended = subprocess.run(
        (
            "systemd-run",
            "--quiet",
            "--collect",
            "--pipe",
            "--wait",
            *properties,
            BIN_DIR / BOB_UNIT,
            "--part",
            module,
        ),
        input=json.dumps({"login": login, "ca": ca, **arguments}),
        stderr=subprocess.PIPE,
        text=True,
        timeout=seconds,
    )
    if ended.returncode:
        raise Permanent(ended.stderr.strip().rpartition("\n")[2] or "the import was killed")


@contextmanager
def serving() -> Iterator[tuple[Session, Workspace, dict[str, Any]]]:
    """In the service, yield its session, its scratch space and its arguments."""
    given, disk = json.load(sys.stdin), shutil.disk_usage(SCRATCH)
    if given["ca"]:
        (SCRATCH / "ca.pem").write_text(given["ca"])
        given["login"]["cacert"] = str(SCRATCH / "ca.pem")
    with child.reporting() as say, connected(given["login"]) as cloud:
        session = Session(cloud, None, say, lambda text: say(f"warning: {text}"), given["on_ceph"])
        reserve = int((disk.used + disk.free) * KEEP_FREE)
        yield session, Workspace(SCRATCH, LARGEST, say, reserve), given
