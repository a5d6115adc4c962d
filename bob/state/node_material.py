"""Generate a node's files from the cluster's records.

Certificates are stored in `bob/secret/pki/<node>`, so that the next leader generates identical
files and no agent restarts needlessly. `bob/facts/<node>` holds the host's original settings.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from dataclasses import asdict
from datetime import UTC, datetime

from pydantic import BaseModel, ValidationError

from bob.clients.consul import Consul
from bob.keys import CERTIFICATES, FACTS
from bob.provision import certificates
from bob.provision.certificates import (
    Authorities,
    KeyPair,
    LeafRequest,
    NodeCertificates,
    issue,
    renewal_reason,
)
from bob.provision.host_report import HostReport
from bob.provision.node_files import files_for
from bob.provision.rendering import NodeFile
from bob.provision.resolver import Resolver
from bob.state.cluster_records import ClusterRecords
from inventory import Cluster, NetworkName, Node

NOMAD = "nomad"


class _Facts(BaseModel):
    resolver: Resolver = Resolver()
    own_address: bool = False


def wanted_files(
    consul: Consul, records: ClusterRecords, node: str, servers: Sequence[str]
) -> tuple[NodeFile, ...]:
    """Return all files of `node` in a cluster with these servers.

    Issues and stores a new certificate where one is missing, about to expire, or for another role.
    """
    cluster, authorities = records.cluster(), records.authorities()
    known = cluster.node(node)
    issued = _certificates(consul, records, cluster, known, authorities, server=node in servers)
    facts = _facts(consul, node)
    return files_for(
        cluster,
        known,
        servers,
        records.secrets(),
        authorities,
        issued,
        facts.resolver,
        bootstrap=False,
        own_address=facts.own_address,
    )


def remember_host(records: ClusterRecords, report: HostReport) -> None:
    """Store a host's original DNS resolver, and which addresses its services get."""
    facts = {"resolver": asdict(report.resolver), "own_address": report.own_address}
    records.put(FACTS + report.name, json.dumps(facts, indent=2))


def resolver_of(consul: Consul, node: str) -> Resolver:
    """Return the DNS resolver that a host used before Consul."""
    return _facts(consul, node).resolver


def _facts(consul: Consul, node: str) -> _Facts:
    """Return a host's stored facts, or the defaults if they are missing or corrupt."""
    entry = consul.kv.get(FACTS + node)
    try:
        return _Facts.model_validate_json(entry.value) if entry else _Facts()
    except ValidationError:
        return _Facts()


def remember_certificates(records: ClusterRecords, node: str, issued: NodeCertificates) -> None:
    """Store a node's certificates and private keys."""
    pairs = {_name(network): pair for network, pair in issued.consul.items()}
    pairs[NOMAD] = issued.nomad
    document = {
        name: {"certificate": pair.certificate.decode(), "key": pair.key.decode()}
        for name, pair in pairs.items()
    }
    records.put(CERTIFICATES + node, json.dumps(document, indent=2))


def encode_files(files: Sequence[NodeFile]) -> bytes:
    """Encode files as the payload of a task for the node's agent."""
    return json.dumps(
        [asdict(file) | {"content": base64.b64encode(file.content).decode()} for file in files]
    ).encode()


def decode_files(payload: bytes) -> tuple[NodeFile, ...]:
    """Decode a payload produced by `encode_files`."""
    return tuple(
        NodeFile(**{**one, "content": base64.b64decode(one["content"])})
        for one in json.loads(payload)
    )


def _certificates(
    consul: Consul,
    records: ClusterRecords,
    cluster: Cluster,
    node: Node,
    authorities: Authorities,
    *,
    server: bool,
) -> NodeCertificates:
    entry = consul.kv.get(CERTIFICATES + node.name)
    known = {
        name: KeyPair(one["certificate"].encode(), one["key"].encode())
        for name, one in (entry.json() if entry else {}).items()
    }
    now = datetime.now(UTC)

    def good(name: str, authority: KeyPair, request: LeafRequest) -> KeyPair:
        existing = known.get(name)
        if existing is None or renewal_reason(existing, authority, request, now):
            return issue(authority, request, now)
        return existing

    issued = NodeCertificates(
        {
            network: good(
                _name(network),
                authorities.consul,
                certificates.consul_request(cluster, node, network, server=server),
            )
            for network in cluster.network_names()
        },
        good(NOMAD, authorities.nomad, certificates.nomad_request(node, server=server)),
    )
    remember_certificates(records, node.name, issued)
    return issued


def _name(network: NetworkName) -> str:
    return f"consul-{network.value}"
