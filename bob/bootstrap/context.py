"""State shared by the steps of `bob init`: inventory, hosts and the operator's state directory.

~/.local/state/bob/clusters/<name>/
  cluster-id        identifies this cluster on its hosts and in its records
  secrets.json      tokens and gossip keys                          0600
  pki/              CAs and certificates                            0600
  known_hosts       SSH host keys, pinned at first contact
  ops/              the operation record, until Consul has it
  context.json      what the other commands need to find the cluster
  inventory.json    the inventory that the cluster was built from
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.ssh import Fleet
from bob.operations.file_store import FileStore
from bob.operations.record import new_id
from bob.paths import locked, read_private, write_private
from bob.provision import agents, certificates, install, node_files, secrets
from bob.provision.host.fitness import Finding
from bob.provision.host.packages import Offer
from bob.provision.host_report import HostReport
from bob.provision.rendering import NodeFile
from bob.state.operator_context import CLUSTER_ID_FILE, SECRETS_FILE, Context
from bob.waiting import Deadline
from inventory import Cluster, NetworkName
from inventory.model import choose_servers

LOOK_LASTS = 900.0  # seconds to cache a `Look`; firewalls and mirrors may change


@dataclass(frozen=True)
class Look:
    """Cached results of the slow preflight checks.

    `found` holds the host reports at the time of the checks. `packages` and `ports` are the results
    of `judge_packages` and `try_ports`. `lines` is what the user was shown.
    """

    found: Mapping[str, HostReport]
    packages: tuple[dict[str, HostReport], list[Finding], dict[str, Offer]]
    ports: Sequence[Finding]
    lines: Sequence[str] = ()
    fresh: Deadline = field(default_factory=lambda: Deadline(LOOK_LASTS))

    def holds(self, found: Mapping[str, HostReport]) -> bool:
        """Return whether the cache is fresh and the hosts are unchanged, volatile fields aside."""
        return not self.fresh.passed() and _lasting(found) == _lasting(self.found)


def _lasting(found: Mapping[str, HostReport]) -> dict[str, HostReport]:
    return {
        name: replace(report, clock_offset=0.0, disks={}, listeners=frozenset())
        for name, report in found.items()
    }


@dataclass
class InitContext:
    """The state of one `bob init` run.

    - `reports`: filled in by the preflight step.
    - `spare`: whether the cluster tolerates a host failure; filled in by the verify step.
    - `standing`: the hosts that were servers before this run. The preflight step finds them, so
      `servers` must not be read earlier.
    - `mended`: repairs done outside the steps.
    - `look`: cached preflight results, from this run or from a check before it.
    - `bundle`: an unpacked offline bundle.
    """

    cluster: Cluster
    folder: Path
    binaries: tuple[install.Binary, ...]
    fleet: Fleet
    store: FileStore
    operation_id: str
    say: Callable[[str], None] = lambda _: None
    reports: dict[str, HostReport] = field(default_factory=dict)
    offers: dict[str, Offer] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    mended: list[str] = field(default_factory=list)
    standing: tuple[str, ...] = ()
    spare: str = ""
    look: Look | None = None
    bundle: Path | None = None
    _files: dict[str, tuple[NodeFile, ...]] = field(default_factory=dict)
    _consul: dict[NetworkName, Consul] = field(default_factory=dict)

    @cached_property
    def servers(self) -> tuple[str, ...]:
        """Names of the nodes that form the quorum.

        Existing servers keep their role: the robot may have replaced the original ones, and only
        the current servers hold the cluster's state.
        """
        wanted = choose_servers(self.cluster)
        if len(self.standing) > len(wanted):
            return wanted
        first = (name for name in wanted if name in self.standing)
        return tuple(dict.fromkeys((*first, *self.standing, *wanted)))[: len(wanted)]

    @property
    def clients(self) -> tuple[str, ...]:
        """Names of the nodes that are not servers."""
        return tuple(n.name for n in self.cluster.nodes if n.name not in self.servers)

    @cached_property
    def claim(self) -> str:
        """The content of the claim file on this cluster's hosts: cluster name and id."""
        return f"{self.cluster.name} {cluster_id(self.folder)}"

    @cached_property
    def secrets(self) -> secrets.Secrets:
        """Tokens and gossip keys, generated on first use."""
        return secrets.load_or_create(self.folder / SECRETS_FILE, self.cluster)

    @cached_property
    def authorities(self) -> certificates.Authorities:
        """The CAs, generated on first use."""
        return certificates.load_or_create_authorities(
            self.folder / "pki", self.cluster.name, datetime.now(UTC)
        )

    def files(self, name: str) -> tuple[NodeFile, ...]:
        """Return all files to install on a node, except the programs."""
        if name not in self._files:
            self._files[name] = node_files.files_for(
                self.cluster,
                self.cluster.node(name),
                self.servers,
                self.secrets,
                self.authorities,
                self.issued(name),
                self.reports[name].resolver,
                own_address=self.reports[name].own_address,
            )
        return self._files[name]

    def own_units(self, name: str) -> tuple[str, ...]:
        """Return the systemd units of Bob's own daemons on a node."""
        return agents.own_units(self.cluster, self.cluster.node(name), server=name in self.servers)

    def issued(self, name: str) -> certificates.NodeCertificates:
        """Return a node's certificates, issuing them on first use."""
        return certificates.node_certificates(
            self.folder / "pki",
            self.authorities,
            self.cluster,
            self.cluster.node(name),
            datetime.now(UTC),
            server=name in self.servers,
        )

    @cached_property
    def client_context(self) -> Context:
        """The connection details that the operator's other commands use for this cluster."""
        return Context.of(self.cluster, self.servers)

    def secret_files(self) -> tuple[Path, ...]:
        """Return the paths of the irreplaceable files: tokens, gossip keys, CAs and CA keys."""
        pki_files = ("consul-ca.pem", "consul-ca-key.pem", "nomad-ca.pem", "nomad-ca-key.pem")
        return (self.folder / SECRETS_FILE, *(self.folder / "pki" / name for name in pki_files))

    def consul(self, network: NetworkName) -> Consul:
        """Return a cached Consul client for a network, with the management token."""
        if network not in self._consul:
            known = self.client_context
            urls = [known.consul_url(server, network) for server in known.servers]
            token = self.secrets.consul_management[network].get_secret_value()
            self._consul[network] = Consul.any(urls, token, known.consul_ca_file)
        return self._consul[network]

    def consul_of(self, server: str, network: NetworkName) -> Consul:
        """Return a Consul client for a network that talks to one server only."""
        known = self.client_context
        node = next(node for node in known.servers if node.name == server)
        token = self.secrets.consul_management[network].get_secret_value()
        return Consul(known.consul_url(node, network), token, known.consul_ca_file)

    def nomad_of(self, server: str) -> Nomad:
        """Return a tokenless Nomad client for one server, for leader and join requests."""
        known = self.client_context
        node = next(node for node in known.servers if node.name == server)
        return Nomad(known.nomad_url(node), "", known.nomad_ca_file)

    @cached_property
    def _nomad(self) -> Nomad:
        known = self.client_context
        urls = [known.nomad_url(server) for server in known.servers]
        token = self.secrets.nomad_management.get_secret_value()
        return Nomad.any(urls, token, known.nomad_ca_file)

    def nomad(self) -> Nomad:
        """Return a cached Nomad client with the management token."""
        return self._nomad


def cluster_id(folder: Path) -> str:
    """Return the id that distinguishes clusters of the same name, generating it on first use."""
    with locked(folder):
        path = folder / CLUSTER_ID_FILE
        if known := read_private(path):
            return known.decode().strip()
        made = new_id()
        write_private(path, made.encode() + b"\n")
        return made
