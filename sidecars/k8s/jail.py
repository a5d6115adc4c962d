"""Runs programs from an unpacked image as systemd units, without privileges or the host's files."""

from __future__ import annotations

import fcntl
import os
import shutil
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from sidecars.k8s import programs
from sidecars.netns.namespace import Namespace
from sidecars.netns.units import INVOCATIONS, Unit
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.process import run

ROOTS = Path("/var/lib/bob/k8s/root")
UNUSED_SECONDS = 30 * 86400
CONFINED = (
    "MountAPIVFS=yes", "PrivateDevices=yes", "PrivateIPC=yes", "ProtectProc=invisible",
    "ProtectControlGroups=yes", "ProtectKernelTunables=yes", "RestrictNamespaces=yes",
    "RestrictAddressFamilies=AF_INET AF_UNIX AF_NETLINK", "SystemCallFilter=@system-service",
    "SystemCallErrorNumber=EPERM",
    "CapabilityBoundingSet=CAP_SETUID CAP_SETGID CAP_DAC_READ_SEARCH",
    "LimitNOFILE=65536", "TimeoutStopSec=8", "Slice=bobk8s.slice", "CPUQuota=200%",
)  # fmt: skip


def hold_root(name: str) -> Path:
    """Keep an unpacked image until this process exits, and delete those that are long unused."""
    fcntl.flock(os.open(ROOTS / name, os.O_RDONLY), fcntl.LOCK_SH)
    for each in ROOTS.iterdir():
        with suppress(OSError):  # another replica holds it, or deletes it
            descriptor = os.open(each, os.O_RDONLY)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if time.time() - each.stat().st_mtime > UNUSED_SECONDS:
                    shutil.rmtree(each.rename(each.with_suffix(".old")))
            finally:
                os.close(descriptor)
    return ROOTS / name


@dataclass(frozen=True)
class Jail:
    """A user, with a directory to read, one for sockets and possibly one for `data`."""

    namespace: Namespace
    name: str
    root: Path
    uid: int
    data: Path | None = None

    @property
    def config(self) -> Path:
        return self.namespace.directory / self.name / "config"

    @property
    def sockets(self) -> Path:
        return self.config.with_name("run")

    def prepare(self) -> None:
        """Create its directories. The data changes its owner, as the uid does with each boot."""
        self.config.mkdir(0o755, parents=True, exist_ok=True)
        for each in filter(None, (self.sockets, self.data)):
            each.parent.mkdir(0o700, exist_ok=True)
            each.mkdir(0o700, exist_ok=True)
            run("chown", "-hR", f"{self.uid}:{self.uid}", str(each))

    def write(self, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            write_if_changed(self.config / name, text, 0o640, (0, self.uid))

    def unit(self, program: str) -> Unit:
        return Unit(self.namespace, f"{self.name}-{program}")

    def uptime(self, program: str) -> float:
        """Return the seconds since a program's last start, or 0. This starts no process."""
        with suppress(OSError):
            link = INVOCATIONS / f"invocation:{self.unit(program).name}"
            return time.time() - link.lstat().st_mtime
        return 0.0

    def start(self, program: str, argv: list[str], *more: str) -> None:
        """Start a program. Only the controller is in the host's network, to reach OpenStack."""
        memory, with_data = programs.MEMORY[program], program == programs.ETCD
        self.unit(program).start(
            [
                "/usr/bin/setpriv",
                f"--reuid={self.uid}",
                f"--regid={self.uid}",
                "--clear-groups",
                *argv,
            ],
            *CONFINED,
            f"RootDirectory={self.root}",
            f"BindReadOnlyPaths={self.config}:{programs.CONFIG}",
            f"BindReadOnlyPaths={self.config}/resolv.conf:/etc/resolv.conf",
            f"BindPaths={self.sockets}:{programs.RUN}",
            *[f"BindPaths={self.data}:{programs.DATA}"] * with_data,
            f"WorkingDirectory={programs.RUN}",
            f"SyslogIdentifier=k8s.{program}",
            f"MemoryMax={memory}M",
            f"Environment=GOMAXPROCS=2 GOMEMLIMIT={memory * 3 // 4}MiB MALLOC_ARENA_MAX=1",
            *more,
            inside=program != programs.CONTROLLER,
        )
