"""Starts nova-compute inside its image, after the setup that Nova leaves to the operator.

    start.py /usr/bin/nova-compute OPTION...

A reinstalled host gets its compute node id back, without which nova-compute 2023.1 and later
refuses to start. libvirt's event loop is registered early, because on its first start on a host
Nova connects before registering it, and would then miss guest shutdowns.
"""

from __future__ import annotations

import configparser
import os
import signal
import sys
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from sidecars.compute import (
    abandoned_migrations,
    allocations,
    attachments,
    backups,
    ceph_queries,
    disk_bus,
    double_starts,
    evacuations,
    firmware,
    leftovers,
    nas,
    ports,
    remotefs,
    snapshots,
    stale_migrations,
    volume_limits,
)
from sidecars.runtime.files import write_durably

IDENTITY = Path("/var/lib/nova/compute_id")
READS_IDENTITY = Path("/usr/lib/python3/dist-packages/nova/virt/node.py")
LOGIN = ("auth_url", "username", "password", "project_name", "user_domain_id", "project_domain_id")
SECONDS = 60
LOOKUP_SECONDS, POLL_SECONDS = 10 * SECONDS, 0.2


def id_of(host: str, hypervisors: Iterable[Mapping[str, Any]]) -> str:
    """Return the host's compute node id, or "" for a new host."""
    found = [str(each["id"]) for each in hypervisors if each["service"]["host"] == host]
    return found[0] if len(found) == 1 else ""


def restore_identity(files: Iterable[str]) -> None:
    """Fetch this host's compute node id from Nova and write it to `IDENTITY`.

    Client errors propagate, and systemd retries.
    """
    from keystoneauth1 import adapter, session
    from keystoneauth1.identity import v3

    config = configparser.ConfigParser(strict=False, interpolation=None)
    config.read(files)
    options: dict[str, Any] = {name: config["placement"][name] for name in LOGIN}
    login = v3.Password(**options)
    nova = adapter.Adapter(
        session.Session(login, timeout=SECONDS), service_type="compute", interface="internal"
    )
    hypervisors = nova.get("/os-hypervisors/detail", microversion="2.53").json()["hypervisors"]
    if known := id_of(config["DEFAULT"]["host"], hypervisors):
        write_durably(IDENTITY, known)


def succeeds(child: int, seconds: float = LOOKUP_SECONDS) -> bool:
    """Wait for a child, killing it after `seconds`, and return whether it succeeded.

    Polls, because healthcheck restarts a daemon whose main process uses no CPU time.
    """
    deadline = time.monotonic() + seconds
    while not (ended := os.waitpid(child, os.WNOHANG))[0]:
        if time.monotonic() >= deadline:
            os.kill(child, signal.SIGKILL)
        time.sleep(POLL_SECONDS)
    return ended[1] == 0


def main() -> None:
    """Restore the host's identity, patch Nova and run nova-compute.

    The lookup runs in a child, because Nova must monkey-patch the standard library before use.
    """
    sys.argv = sys.argv[1:]
    if READS_IDENTITY.exists() and not IDENTITY.exists():
        if not (child := os.fork()):
            restore_identity(word for word in sys.argv if word.endswith(".conf"))
            os._exit(0)
        if not succeeds(child):
            sys.exit("cannot ask Nova whether it knows this host")
    from nova.cmd import compute  # isort: skip
    import libvirt

    libvirt.virEventRegisterDefaultImpl()
    abandoned_migrations.install()
    allocations.install()
    attachments.install()
    backups.install()
    ceph_queries.install()
    disk_bus.install()
    evacuations.install()
    firmware.install()
    leftovers.install()
    nas.install()
    ports.install()
    remotefs.install()
    snapshots.install()
    stale_migrations.install()
    volume_limits.install()
    double_starts.install()
    sys.exit(compute.main())


if __name__ == "__main__":
    main()
