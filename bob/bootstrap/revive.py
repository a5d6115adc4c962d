"""Repair hosts that the cluster cannot repair itself. `bob init` does this first.

A host that was off for too long has expired certificates, so no agent can connect to it to deliver
new ones. A Debian upgrade may remove the Python version that Bob was built for. Everything else is
left unchanged, including the robot's changes to the cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from bob.bootstrap import existing
from bob.bootstrap.context import InitContext, cluster_id
from bob.clients.ssh import Fleet, Host, quote
from bob.errors import BobError, DeadlinePassed, UsageError
from bob.provision import agents, install
from bob.provision.certificates import (
    NodeCertificates,
    end_of,
    load_or_create_authorities,
    node_certificates,
)
from bob.provision.consul_config import CERTIFICATE_FILE
from bob.provision.host import setup
from bob.provision.host_report import CLAIM_FILE, RAFT
from bob.provision.node_files import certificate_files
from bob.state import operator_cas
from bob.state.cluster_records import ClusterRecords
from bob.state.node_material import remember_certificates
from bob.state.operator_context import CLUSTER_ID_FILE, CONTEXT_FILE, Context, kept_inventory
from bob.upkeep.rotation.certificates import remember_end
from bob.waiting import Deadline, wait_for
from inventory import Cluster, NetworkName

RENEW_SECONDS = 900.0
ANSWER_SECONDS = 120.0  # time for the servers to find each other and elect a leader

_SHOWN = f"""
[ "$(cat {CLAIM_FILE} 2>/dev/null)" = "$claim" ] || exit 0
date +%s
if [ -e {RAFT} ]; then echo server; else echo client; fi
cat {agents.CONFIG_ROOT}/*/{CERTIFICATE_FILE} 2>/dev/null; :
"""


@dataclass(frozen=True)
class Shown:
    """Whether a member host is a server, and whether any of its agent certificates has expired."""

    server: bool
    ended: bool


def read(answer: str, now: datetime) -> Shown | None:
    """Parse the output of `_SHOWN`. Return None for a foreign host or one without certificates.

    A certificate counts as expired only if the local clock and the host's agree, as one may be
    wrong.
    """
    clock, _, rest = answer.partition("\n")
    role, _, texts = rest.partition("\n")
    if "CERTIFICATE" not in texts:
        return None
    earlier = min(now, datetime.fromtimestamp(int(clock), UTC))
    return Shown(role == "server", end_of(texts.encode()) <= earlier)


def follow_ca_rotation(cluster: Cluster, folder: Path, fleet: Fleet) -> None:
    """Catch up with a CA rotation, so that `bob init` does not install retired CAs again."""
    try:
        context = Context.read(cluster.name)
    except UsageError:  # first run
        return
    if (folder / CLUSTER_ID_FILE).exists() and operator_cas.from_hosts(context, fleet):
        operator_cas.from_consul(context, context.management())


def certify(
    cluster: Cluster, folder: Path, fleet: Fleet, say: Callable[[str], None] = lambda _: None
) -> list[str]:
    """Renew the hosts' expired certificates and return messages about the renewals."""
    if not (folder / CONTEXT_FILE).exists():
        return []  # the cluster has not been set up from this workstation
    claim, now = f"{cluster.name} {cluster_id(folder)}", datetime.now(UTC)

    def look(host: Host) -> Shown | None:
        return read(host.run(f"claim={quote(claim)}\n{_SHOWN}").stdout, now)

    kept = kept_inventory(folder)  # excludes nodes that have since been removed
    known = {node.name for node in (kept or cluster).nodes}
    found, _ = fleet.attempt(look, [node.name for node in cluster.nodes if node.name in known])
    late = {name: shown for name, shown in found.items() if shown and shown.ended}
    if not late:
        return []
    names = ", ".join(late)
    say(f"{names}: the certificates have expired; renewing them")
    authorities = load_or_create_authorities(folder / "pki", cluster.name, now)
    issued = {
        name: node_certificates(
            folder / "pki", authorities, cluster, cluster.node(name), now, server=shown.server
        )
        for name, shown in late.items()
    }
    fleet.each(lambda host: _bring(host, cluster, issued[host.name]), late)
    with suppress(DeadlinePassed):  # the later steps report any remaining problem
        wait_for(
            lambda: existing.look(cluster.name, 0.0) is not None,
            what="a response from Consul",
            deadline=ANSWER_SECONDS,
            interval=1.0,
        )
        _remember(cluster.name, issued)
    return [f"{names}: the expired certificates were renewed"]


def _bring(host: Host, cluster: Cluster, issued: NodeCertificates) -> None:
    """Install the certificates, reload active agents, and restart those stuck waiting for peers."""
    units = [*(one.unit for one in agents.consul_agents(cluster)), agents.NOMAD_UNIT]
    install.send_files(host, certificate_files(cluster, issued), units)
    host.run(
        f"for u in {' '.join(units)}; do if systemctl is-active --quiet $u; then "
        f"systemctl reload $u; else systemctl restart --no-block $u; fi; rm -f {install.STALE}/$u; "
        "done\n"
    )


def _remember(cluster: str, issued: Mapping[str, NodeCertificates]) -> None:
    """Record the new certificates in Consul, or the robot would replace them immediately."""
    consul = Context.read(cluster).management(NetworkName.MGMT)
    records = ClusterRecords(consul)
    with suppress(BobError):
        for name, certificates in issued.items():
            remember_certificates(records, name, certificates)
        remember_end(records, consul)


def replace_python(context: InitContext) -> list[str]:
    """Reinstall Bob on hosts where a Debian upgrade has changed the Python version."""
    found, _ = context.fleet.attempt(lambda host: setup.outgrown(host, context.claim))
    names = [name for name, outgrown in found.items() if outgrown]
    context.fleet.each(lambda host: setup.renew(host, Deadline(RENEW_SECONDS)), names)
    return [f"{name}: its Python version changed, so Bob was reinstalled" for name in names]
