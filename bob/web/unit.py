"""A server's agent keeps the console's units, certificates and tokens current.

They are on disk, so that the console also starts while Consul has no quorum.
"""

from __future__ import annotations

import json
import shutil
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from bob import keys
from bob.clients.consul import Consul
from bob.machine import programs
from bob.paths import private_folder
from bob.provision.agents import BIN_DIR, BOB_UNIT, UNIT_DIR, WEB_CONFIG_FILE, WEB_PORT, WEB_UNIT
from bob.provision.certificates import KeyPair, LeafRequest, issue, renewal_reason
from bob.provision.rendering import render
from bob.services.tls import endpoint
from bob.services.tls.issuing import ensure_ca
from bob.state.cluster_records import ClusterRecords
from bob.state.node_context import CA_FILES, NodeContext
from inventory import NetworkName
from sidecars.runtime.files import write_if_changed

INTERNAL_NAME = f"{WEB_UNIT}.service.consul"  # the SNI name that the load balancer sends
SOCKET, SERVICE = f"{WEB_UNIT}.socket", f"{WEB_UNIT}.service"
PROGRAM, CONFIG = Path(BIN_DIR / BOB_UNIT), Path(WEB_CONFIG_FILE)
WATCHED = (keys.CLUSTER_KEY, keys.NODES, keys.SECRETS_KEY, keys.CA_CERTIFICATES)
SECONDS, FIRST_SECONDS, RENEW_SECONDS = 15.0, 1.0, 3600


class WebUnit:
    """Installs and updates the console on this server. `consul` needs the robot's permissions."""

    def __init__(self, node: str, consul: Consul) -> None:
        self._node = node
        self._consul = consul
        self._seen: object = None

    def step(self) -> float:
        """Update the installation if needed, and return the seconds until the next check.

        Raises `BobError` or `OSError`.
        """
        if not PROGRAM.exists():  # an agent that runs from its sources
            return SECONDS
        found = self._consul.kv.lists(WATCHED)
        if not all(found[key] for key in (keys.CLUSTER_KEY, keys.NODES, keys.SECRETS_KEY)):
            return FIRST_SECONDS
        versions = [each.modify_index for entries in found.values() for each in entries]
        versions += [file.stat().st_mtime_ns for file in CA_FILES.values()]
        if (seen := (versions, time.time() // RENEW_SECONDS)) != self._seen:
            self._install()
            self._seen = seen
        return SECONDS

    def _install(self) -> None:
        records, now = ClusterRecords(self._consul), datetime.now(UTC)
        address = records.cluster().addresses(NetworkName.MGMT)[self._node]
        config: dict[str, Any] = {
            "node": self._node,
            "program": str(PROGRAM.resolve()),
            "cluster": NodeContext.on_server(records).pack(),
        }
        for name, request in (
            (endpoint.PUBLIC_CA, LeafRequest((self._node,), (address,))),
            (endpoint.INTERNAL_CA, LeafRequest((INTERNAL_NAME,))),
        ):
            ca, pair = ensure_ca(self._consul, records, name, now), _certificate(name)
            due = renewal_reason(pair, ca, request, now)
            config[name] = (issue(ca, request, now) if due else pair).bundle()
        private_folder(CONFIG.parent)
        values = {"address": f"{address}:{WEB_PORT}", "program": PROGRAM, "config_file": CONFIG}
        units = [
            write_if_changed(Path(UNIT_DIR / name), render(f"{name}.j2", **values))
            for name in (SERVICE, SOCKET)
        ]
        changed = write_if_changed(CONFIG, json.dumps(config), 0o600)
        if any(units) or not Path(UNIT_DIR, "sockets.target.wants", SOCKET).exists():
            _systemctl("enable", SOCKET)
            _systemctl("stop", SOCKET, SERVICE)
        _systemctl("start", SOCKET)
        if changed:
            _systemctl("try-restart", SERVICE)


def remove() -> None:
    """Uninstall the console and delete its tokens.

    The configuration directory goes last, so that the next call finishes an interrupted removal.
    """
    if Path(UNIT_DIR / SOCKET).exists():
        _systemctl("disable", "--now", SOCKET, SERVICE)
    if CONFIG.parent.exists():
        for name in (SOCKET, SERVICE):
            Path(UNIT_DIR / name).unlink(missing_ok=True)
        _systemctl("daemon-reload")
        shutil.rmtree(CONFIG.parent)


def _certificate(name: str) -> KeyPair:
    try:
        return KeyPair.from_bundle(json.loads(CONFIG.read_bytes())[name])
    except (OSError, ValueError, KeyError):
        return KeyPair(b"", b"")


def _systemctl(*words: str) -> None:
    programs.run("systemctl", *words, seconds=60.0)
