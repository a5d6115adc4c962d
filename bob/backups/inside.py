"""The cluster's own storage services: no backup goes there, and some are in no backup."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from bob.clients.consul import Consul
from bob.errors import Permanent
from bob.project_services import features
from bob.services.tls.endpoint import S3_PORT, public_hosts
from bob.state.cluster_records import ClusterRecords
from bob.storage import tiers
from sidecars.runtime import nas


def refuse(consul: Consul, url: str) -> None:
    """Raise `Permanent` for a target that would be lost together with the data."""
    if url.startswith("/") and Path(os.path.normpath(url)).is_relative_to(nas.MOUNTS):
        raise Permanent("that export holds this cloud's disks; choose a target outside it")
    if (parts := urlsplit(url)).scheme.startswith("s3") and parts.port == S3_PORT:
        nodes = ClusterRecords(consul).cluster().nodes
        own = {*public_hosts(consul), *(str(e) for node in nodes for e in node.addresses.values())}
        names = {parts.hostname or ""}
        with suppress(OSError):
            names.update(socket.gethostbyname_ex(parts.hostname or "")[2])
        if own & names:
            raise Permanent("that is this cluster's own S3; choose a target outside it")


def not_backed_up(consul: Consul) -> list[str]:
    """Name the kinds of data that this cloud has, and that no backup holds."""
    known, deployed = tiers.read(consul), features.deployed(consul)
    return [
        *["buckets"] * (features.S3 in deployed),
        *["shares"] * (features.SHARES in deployed),
        *(f"volumes on the array {name}" for name in known.of(tiers.ARRAY)),
        *["images"] * bool(known.primary),
    ]
