"""Updates the workstation's copies of the Consul and Nomad CAs after a rotation.

They only ever move forward, so a restored backup cannot bring a retired CA back.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from bob.clients.consul import Consul
from bob.paths import locked, read_private, write_private
from bob.provision.ca_bundles import is_ahead
from bob.state.cluster_records import ClusterRecords
from bob.state.node_context import CA_FILES
from bob.state.operator_context import Context, claim_of

if TYPE_CHECKING:
    from bob.clients.ssh import Fleet


def from_consul(context: Context, management: Consul) -> None:
    """Store the cluster's CAs, with their keys if this workstation keeps those."""
    cas = ClusterRecords(management).authorities()
    with locked(context.folder / "pki"):
        for file, ca in ((context.consul_ca_file, cas.consul), (context.nomad_ca_file, cas.nomad)):
            key = file.with_stem(f"{file.stem}-key")
            _advance(file, ca.certificate)
            if file.read_bytes() == ca.certificate and read_private(key) not in (None, ca.key):
                write_private(key, ca.key)


def from_hosts(context: Context, fleet: Fleet) -> bool:
    """Fetch Consul's CA by SSH, for a workstation that missed a rotation. True if it was newer."""
    from bob.clients.ssh import quote
    from bob.provision.host_report import CLAIM_FILE

    claim = claim_of(context.folder, context.cluster)
    script = f'[ "$(cat {CLAIM_FILE})" = {quote(claim)} ] && cat {CA_FILES["consul_ca"]}'
    servers = {node.name for node in context.servers}.intersection(host.name for host in fleet)
    bundles, _ = fleet.attempt(lambda host: host.run(script).stdout.encode(), servers)
    with locked(context.folder / "pki"):
        newer = [_advance(context.consul_ca_file, each) for each in bundles.values()]
    return any(newer)


def _advance(file: Path, bundle: bytes) -> bool:
    try:
        ahead = is_ahead(bundle, file.read_bytes())
    except (OSError, ValueError):  # a damaged file is reported where it is used
        return False
    if ahead:
        write_private(file, bundle)
    return ahead
