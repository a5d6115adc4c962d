"""Hosts of a cluster that nobody in it can bring back: `bob init` does, before all else.

Whoever was off for too long has certificates that have ended: no agent speaks to it, so none can
bring it new ones. An upgrade of Debian may take away the Python for which Bob was made. All else
stays as it is, whatever the robot has made of the cluster meanwhile.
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
ANSWER_SECONDS = 120.0  # the servers have to find each other and to choose a leader

_SHOWN = f"""
[ "$(cat {CLAIM_FILE} 2>/dev/null)" = "$claim" ] || exit 0
date +%s
if [ -e {RAFT} ]; then echo server; else echo client; fi
cat {agents.CONFIG_ROOT}/*/{CERTIFICATE_FILE} 2>/dev/null; :
"""


@dataclass(frozen=True)
class Shown:
    """Whether a host of ours is a server, and whether a certificate of its agents has ended."""

    server: bool
    ended: bool


def read(answer: str, now: datetime) -> Shown | None:
    """What a host says to `_SHOWN`; None from one that is not ours, or has no certificates.

    A wrong clock, here or there, ends no certificate.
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
    except UsageError:  # a first run
        return
    if (folder / CLUSTER_ID_FILE).exists() and operator_cas.from_hosts(context, fleet):
        operator_cas.from_consul(context, context.management())


def certify(
    cluster: Cluster, folder: Path, fleet: Fleet, say: Callable[[str], None] = lambda _: None
) -> list[str]:
    """Give new certificates to hosts whose own have ended; who got them, in words."""
    if not (folder / CONTEXT_FILE).exists():
        return []  # nothing was made here yet
    claim, now = f"{cluster.name} {cluster_id(folder)}", datetime.now(UTC)

    def look(host: Host) -> Shown | None:
        return read(host.run(f"claim={quote(claim)}\n{_SHOWN}").stdout, now)

    kept = kept_inventory(folder)  # without nodes that were removed meanwhile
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
    with suppress(DeadlinePassed):  # `bob init` finds out what else is wrong
        wait_for(
            lambda: existing.look(cluster.name, 0.0) is not None,
            what="a response from Consul",
            deadline=ANSWER_SECONDS,
            interval=1.0,
        )
        _remember(cluster.name, issued)
    return [f"{names}: the expired certificates were renewed"]


def _bring(host: Host, cluster: Cluster, issued: NodeCertificates) -> None:
    """Agents that serve read them as they run; others wait for somebody, and begin anew."""
    units = [*(one.unit for one in agents.consul_agents(cluster)), agents.NOMAD_UNIT]
    install.send_files(host, certificate_files(cluster, issued), units)
    host.run(
        f"for u in {' '.join(units)}; do if systemctl is-active --quiet $u; then "
        f"systemctl reload $u; else systemctl restart --no-block $u; fi; rm -f {install.STALE}/$u; "
        "done\n"
    )


def _remember(cluster: str, issued: Mapping[str, NodeCertificates]) -> None:
    """Else the robot would replace them at once."""
    consul = Context.read(cluster).management(NetworkName.MGMT)
    records = ClusterRecords(consul)
    with suppress(BobError):
        for name, certificates in issued.items():
            remember_certificates(records, name, certificates)
        remember_end(records, consul)


def replace_python(context: InitContext) -> list[str]:
    """Have Bob run again where an upgrade of Debian has brought another Python."""
    found, _ = context.fleet.attempt(lambda host: setup.outgrown(host, context.claim))
    names = [name for name, outgrown in found.items() if outgrown]
    context.fleet.each(lambda host: setup.renew(host, Deadline(RENEW_SECONDS)), names)
    return [f"{name}: its Python version changed, so Bob was reinstalled" for name in names]
