"""The workstation's files for a cluster, written by `bob init` and read by every later command.

~/.local/state/bob/current                        name of the most recently initialised cluster
~/.local/state/bob/clusters/<name>/context.json   node addresses; no secrets
~/.local/state/bob/clusters/<name>/inventory.json the inventory
~/.local/state/bob/clusters/<name>/secrets.json   the tokens (`bob.provision.secrets`)
~/.local/state/bob/clusters/<name>/seen           digest of the last refresh (`operator_refresh`)
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, fields
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from bob import paths
from bob.clients import routes
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.ssh_config import Proxy, effective_proxy
from bob.errors import UsageError
from bob.paths import read_private, write_private
from bob.provision import agents
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.provision.secrets import Secrets
    from inventory import Cluster

SCHEMA = "bob/context/1"
CONTEXT_FILE = "context.json"
INVENTORY_FILE = "inventory.json"
SECRETS_FILE = "secrets.json"
CLUSTER_ID_FILE = "cluster-id"
CURRENT_FILE = "current"
TO_KNOW_ONE = (
    "For an existing one, copy ~/.local/state/bob/clusters/NAME from the workstation that created "
    "it, or run bob restore BACKUP. For a new one: bob init -f cluster.yaml"
)
TO_NAME_ONE = "Choose one: --cluster NAME"

T = TypeVar("T")
C = TypeVar("C", Consul, Nomad)
PATIENCE = 10.0  # seconds to retry during a leader election, after a failure or in an upgrade


@dataclass(frozen=True)
class KnownNode:
    """A node as recorded on the workstation. Query the cluster for its current state."""

    name: str
    zone: str
    server: bool
    addresses: Mapping[NetworkName, IPv4Address]


@dataclass(frozen=True)
class Tokens:
    """The tokens that commands need to access a cluster.

    A subset of `Secrets`, which takes longer to import than a quick command may run.
    """

    operator: str = field(repr=False)
    requests: str = field(repr=False)
    nomad_management: str = field(repr=False)
    consul_management: Mapping[str, str] = field(repr=False)

    @classmethod
    def of(cls, known: Secrets) -> Tokens:
        """Extract the tokens from the full secrets."""
        return cls(
            operator=known.operator.get_secret_value(),
            requests=known.requests.get_secret_value(),
            nomad_management=known.nomad_management.get_secret_value(),
            consul_management={
                network: token.get_secret_value()
                for network, token in known.consul_management.items()
            },
        )


@dataclass(frozen=True)
class Context:
    """A cluster's connection details. Paths are relative to its state directory."""

    cluster: str
    datacenters: Mapping[NetworkName, str]
    """Consul's datacenter of each network."""
    nodes: tuple[KnownNode, ...]
    consul_ca: Path = Path("pki/consul-ca.pem")
    nomad_ca: Path = Path("pki/nomad-ca.pem")

    @classmethod
    def of(cls, cluster: Cluster, servers: Iterable[str]) -> Context:
        """Build the context for an inventory whose servers are the nodes named in `servers`."""
        quorum = frozenset(servers)
        names = cluster.network_names()
        return cls(
            cluster=cluster.name,
            datacenters={name: agents.datacenter(cluster, name) for name in names},
            nodes=tuple(
                KnownNode(
                    name=node.name,
                    zone=node.zone,
                    server=node.name in quorum,
                    addresses=dict(node.addresses),
                )
                for node in cluster.nodes
            ),
        )

    @classmethod
    def load(cls, cluster: str | None = None) -> Context:
        """Read the context and route this process's connections through its SSH proxy."""
        context = cls.read(cluster)
        routes.use(context.proxy)
        return context

    @classmethod
    def read(cls, cluster: str | None = None) -> Context:
        """Read the context of `cluster`, or of `current_cluster()`. Raises `UsageError`."""
        name = cluster or current_cluster()
        path = paths.cluster_dir(name) / CONTEXT_FILE
        cure = "Write it again with: bob init -f cluster.yaml"
        try:
            content = json.loads(path.read_bytes())
            schema = content.pop("schema") if isinstance(content, dict) else None
            if schema != SCHEMA:
                raise UsageError(
                    f"{path} has the format {schema!r}, but this version reads {SCHEMA!r}",
                    cure=cure,
                )
            return parsed(content)
        except FileNotFoundError:
            known = ", ".join(known_clusters())
            raise UsageError(
                f"cluster {name!r} is not known on this workstation (no {path})",
                cure=f"Available: {known}. {TO_NAME_ONE}" if known else TO_KNOW_ONE,
            ) from None
        except (ValueError, KeyError, TypeError, AttributeError) as error:  # bad JSON or field
            raise UsageError(f"{path} is damaged: {error}", cure=cure) from error

    def proxy(self) -> Proxy:
        """Return the cluster's SSH proxy, without importing the slow inventory model."""
        try:
            ssh = json.loads((self.folder / INVENTORY_FILE).read_bytes())["ssh"]
            key = Path(ssh["key"]) if ssh.get("key") else None
            given = Proxy(ssh.get("proxy_jump", ""), ssh.get("proxy_command", ""), ssh["user"], key)
        except (OSError, ValueError, KeyError, TypeError):
            given = Proxy()
        return effective_proxy(given, str(self.nodes[0].addresses[NetworkName.MGMT]))

    def save(self) -> Path:
        """Write the context, make this the current cluster, and return the file's path."""
        path = self.write()
        write_private(paths.state_dir() / CURRENT_FILE, self.cluster.encode() + b"\n")
        return path

    def write(self) -> Path:
        """Write the context without changing the current cluster, and return the file's path."""
        path = self.folder / CONTEXT_FILE
        write_private(path, self.content())
        return path

    def content(self) -> bytes:
        """Serialize the context for `context.json`."""
        content = {
            "schema": SCHEMA,
            "cluster": self.cluster,
            "datacenters": dict(self.datacenters),
            "nodes": [vars(n) | {"addresses": dict(n.addresses)} for n in self.nodes],
            "consul_ca": self.consul_ca,
            "nomad_ca": self.nomad_ca,
        }
        return json.dumps(content, indent=2, default=str).encode() + b"\n"

    @property
    def folder(self) -> Path:
        """This cluster's state directory on the workstation."""
        return paths.cluster_dir(self.cluster)

    @property
    def networks(self) -> tuple[NetworkName, ...]:
        """The networks of the cluster, mgmt first."""
        return tuple(name for name in NetworkName if name in self.datacenters)

    @property
    def servers(self) -> tuple[KnownNode, ...]:
        """The nodes recorded as servers."""
        return tuple(node for node in self.nodes if node.server)

    @property
    def consul_ca_file(self) -> Path:
        """The path of the Consul CA certificate."""
        return self.folder / self.consul_ca

    @property
    def nomad_ca_file(self) -> Path:
        """The path of the Nomad CA certificate."""
        return self.folder / self.nomad_ca

    def consul_url(self, node: KnownNode, network: NetworkName = NetworkName.MGMT) -> str:
        """Return the URL of a server's Consul API for a network."""
        port = agents.consul_agent(network).https_port
        return f"https://{node.addresses[NetworkName.MGMT]}:{port}"

    def nomad_url(self, node: KnownNode) -> str:
        """Return the URL of a server's Nomad API."""
        return f"https://{node.addresses[NetworkName.MGMT]}:{agents.NOMAD_HTTP_PORT}"

    def inventory(self, cure: str = "Write it again with: bob init -f cluster.yaml") -> Cluster:
        """Read the workstation's inventory, which has the SSH login. Raises `UsageError`."""
        from inventory import Cluster

        path = self.folder / INVENTORY_FILE
        try:
            return Cluster.model_validate_json(path.read_bytes())
        except (OSError, ValueError) as error:
            raise UsageError(f"{path} cannot be used: {error}", cure=cure) from error

    def trusted(self) -> tuple[bytes, ...]:
        """Return the content of the CA files, which a refresh may replace."""
        files = self.consul_ca_file, self.nomad_ca_file
        return tuple(file.read_bytes() for file in files if file.exists())

    def secrets(self) -> Secrets:
        """Load all of the cluster's secrets. Raises `SecretsUnusable` or `Exposed`."""
        from bob.provision.secrets import load

        return load(self.folder / SECRETS_FILE, self.cluster)

    def tokens(self) -> Tokens:
        """Load only the tokens. Raises `SecretsUnusable` or `Exposed`."""
        try:
            found = json.loads(read_private(self.folder / SECRETS_FILE) or b"")
            if found.pop("cluster") == self.cluster:
                return Tokens(**{each.name: found[each.name] for each in fields(Tokens)})
        except (ValueError, KeyError, TypeError, AttributeError):
            pass
        return Tokens.of(self.secrets())  # the full parser reports what is wrong with the file

    def consul(self, network: NetworkName = NetworkName.MGMT) -> Consul:
        """Return a Consul client for a network, with the operator token and server failover."""
        urls = [self.consul_url(node, network) for node in self.servers]
        return _patient(Consul.any(urls, self.tokens().operator, self.consul_ca_file))

    def requests(self) -> Consul:
        """Return a Consul client for mgmt that may submit requests, with server failover."""
        urls = [self.consul_url(node) for node in self.servers]
        return _patient(Consul.any(urls, self.tokens().requests, self.consul_ca_file))

    def management(self, network: NetworkName = NetworkName.MGMT) -> Consul:
        """Return a Consul client for a network, with the management token and server failover."""
        urls = [self.consul_url(node, network) for node in self.servers]
        token = self.tokens().consul_management[network]
        return _patient(Consul.any(urls, token, self.consul_ca_file))

    def nomad(self) -> Nomad:
        """Return a Nomad client with the management token and server failover."""
        urls = [self.nomad_url(node) for node in self.servers]
        token = self.tokens().nomad_management
        return _patient(Nomad.any(urls, token, self.nomad_ca_file))


def claim_of(folder: Path, cluster: str) -> str:
    """Return the content of the claim file on the cluster's hosts. Raises `UsageError`."""
    content = read_private(folder / CLUSTER_ID_FILE)
    if not content:
        raise UsageError(
            f"{folder / CLUSTER_ID_FILE} does not exist",
            cure="Copy it from the workstation that ran bob init.",
        )
    return f"{cluster} {content.decode().strip()}"


def _patient(client: C) -> C:
    client.http.patience = PATIENCE
    return client


def parsed(content: dict[str, Any]) -> Context:
    """Build a `Context` from JSON. Missing, unknown or mistyped fields raise built-in errors."""
    nodes = tuple(
        KnownNode(**node | {"addresses": _by_network(node["addresses"], IPv4Address)})
        for node in content.pop("nodes")
    )
    content["datacenters"] = _by_network(content["datacenters"], str)
    for name in content.keys() & {"consul_ca", "nomad_ca"}:
        content[name] = Path(content[name])
    return Context(nodes=nodes, **content)


def _by_network(found: Mapping[str, str], kind: Callable[[str], T]) -> dict[NetworkName, T]:
    return {NetworkName(name): kind(value) for name, value in found.items()}


def kept_inventory(folder: Path) -> Cluster | None:
    """Return the inventory in a cluster's state directory, or None. Raises `Exposed`."""
    from inventory import Cluster

    content = read_private(folder / INVENTORY_FILE)
    return Cluster.model_validate_json(content) if content else None


def inventory_content(cluster: Cluster) -> bytes:
    """Serialize the inventory for `INVENTORY_FILE`, including the SSH proxy settings."""
    content = cluster.model_dump(mode="json", by_alias=True)
    content["ssh"] |= cluster.ssh.proxy_keys()
    return json.dumps(content, indent=2, ensure_ascii=False).encode()


def unchoose(cluster: str) -> None:
    """Unset the current cluster after its state directory was deleted, if no other remains.

    While other clusters are known it stays current, so that commands do not silently switch to one
    of them.
    """
    if _chosen() == cluster and not known_clusters():
        (paths.state_dir() / CURRENT_FILE).unlink()


def current_cluster() -> str:
    """Return the cluster most recently initialised here, or else the only known one.

    Raises `UsageError` if there is none, or if the choice is ambiguous.
    """
    if name := _chosen():
        return name
    known = known_clusters()
    if not known:
        sudoer = os.environ.get("SUDO_USER")
        without = f"Without sudo Bob finds the clusters of {sudoer}. " if sudoer else ""
        raise UsageError("no cluster is known on this workstation", cure=without + TO_KNOW_ONE)
    if len(known) > 1:
        raise UsageError(f"which cluster: {', '.join(known)}?", cure=TO_NAME_ONE)
    return known[0]


def known_clusters() -> list[str]:
    """List the clusters that have a state directory on this workstation."""
    files = paths.state_dir().glob(f"clusters/*/{CONTEXT_FILE}")
    return sorted(file.parent.name for file in files)


def _chosen() -> str:
    """Return the cluster name in the `current` file, or "" if the file does not exist."""
    current = paths.state_dir() / CURRENT_FILE
    return current.read_text(encoding="utf-8").strip() if current.exists() else ""
