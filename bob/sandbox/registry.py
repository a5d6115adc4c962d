"""A sandbox's container registry: one docker-registry on the switch's mgmt network.

All sandboxes share its data in the cache, so an image is pushed only once. The binary is unpacked
from Debian's package, because installing that would start an open registry on the operator's
machine.
"""

from __future__ import annotations

import contextlib
import os
import secrets
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import IO

import yaml

from bob import paths
from bob.machine import apt, debs
from bob.machine.caching import Say, build_once
from bob.sandbox import helper
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.layout import Layout
from bob.waiting import wait_for

READY_SECONDS = 30.0
_RELEASE = "bookworm"
_PACKAGE = "docker-registry"


def ensure(say: Say) -> Path:
    """Return the registry binary, fetching it if missing (about ten seconds).

    Raises `Permanent` if apt fails.
    """
    target = paths.cache_dir() / _PACKAGE / f"{_RELEASE}-{apt.architecture()}"
    return build_once(target, partial(_fetch, say=say), say) / "usr/bin" / _PACKAGE


def data() -> Path:
    """Return the image storage directory, shared by all sandboxes."""
    return paths.cache_dir() / "registry"


def configuration(address: str, data: Path, secret: str) -> str:
    """Render the configuration for a registry at "host:port". `secret` signs upload state."""
    document = {
        "version": 0.1,
        "log": {"level": "warn", "accesslog": {"disabled": True}},
        "storage": {"filesystem": {"rootdirectory": str(data)}, "delete": {"enabled": True}},
        "http": {"addr": address, "secret": secret},
    }
    return yaml.safe_dump(document, sort_keys=False)


def start(layout: Layout, program: Path, hierarchies: Hierarchies) -> None:
    """Start the registry if needed, and wait until it responds. Raises `DeadlinePassed`."""
    folder, cgroup = layout.registry, hierarchies.make_unified(f"{layout.helper_cgroup}/registry")
    if not running(layout):
        data().mkdir(parents=True, exist_ok=True)
        folder.mkdir(mode=0o700, exist_ok=True)
        text = configuration(layout.registry_address, data(), secrets.token_hex(32))
        (folder / "config.yml").write_text(text)
        program_and_file = [str(program), "serve", str(folder / "config.yml")]
        helper.start(
            ["nsenter", f"--net=/run/netns/{layout.netns}", *program_and_file],
            cgroup=cgroup,
            pid_file=folder / "pid",
            log=folder / "log",
            environment={"PATH": os.environ["PATH"]},
        )
    wait_for(
        partial(answers, layout.registry_address),
        what=f"a response from the registry at {layout.registry_address}",
        deadline=READY_SECONDS,
        interval=0.05,
        cure=f"Read {folder / 'log'}.",
    )


def running(layout: Layout) -> bool:
    """Return whether the registry process is running, guarding against PID reuse."""
    return helper.pid(layout.registry / "pid", str(layout.registry / "config.yml")) is not None


def answers(address: str) -> bool:
    """Return whether a registry responds at `address`."""
    connection = HTTPConnection(address, timeout=1)
    with contextlib.suppress(OSError, HTTPException), contextlib.closing(connection):
        connection.request("GET", "/v2/")
        return connection.getresponse().status == 200
    return False


def _fetch(folder: Path, lock: IO[str], *, say: Say) -> None:
    say(f"fetching {_PACKAGE} of Debian {_RELEASE}")
    debs.fetch(folder, apt.source_lines(_RELEASE), [_PACKAGE], lock)
