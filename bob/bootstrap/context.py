"""What the steps of `bob init` share: the inventory, the hosts, and the operator's folder.

~/.local/state/bob/clusters/<name>/
  cluster-id        names this cluster on its hosts and in its records
  secrets.json      tokens and gossip keys                          0600
  pki/              authorities and certificates                    0600
  known_hosts       SSH keys of the hosts, pinned at first contact
  ops/              the record of the operation, before Consul has it
  context.json      what the other commands need to find the cluster
  inventory.json    the inventory it was made from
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

LOOK_LASTS = 900.0  # seconds: firewalls and mirrors are not taken for the same any longer


@dataclass(frozen=True)
class Look:
    """What took long to find out about the hosts. `found` is how they were then, `packages` and
    `ports` are the answers of `judge_packages` and `try_ports`. `lines` is what people were told.
    """

    found: Mapping[str, HostReport]
    packages: tuple[dict[str, HostReport], list[Finding], dict[str, Offer]]
    ports: Sequence[Finding]
    lines: Sequence[str] = ()
    fresh: Deadline = field(default_factory=lambda: Deadline(LOOK_LASTS))

    def holds(self, found: Mapping[str, HostReport]) -> bool:
        """Whether the hosts are still as they were, but for what changes all the time."""
        return not self.fresh.passed() and _lasting(found) == _lasting(self.found)


def _lasting(found: Mapping[str, HostReport]) -> dict[str, HostReport]:
    return {
        name: replace(report, clock_offset=0.0, disks={}, listeners=frozenset())
        for name, report in found.items()
    }


@dataclass
class InitContext:
    """One run of `bob init`. `reports` is filled by the preflight step, and `spare` by the one that
    looks at the whole cluster: whether a host may fail. `standing` are hosts that were servers
    before this run: the preflight step finds them, and nobody asks for `servers` before. `mended`
    tells what was put right besides the steps. `look` is what the preflight step found, or a look
    before this run. `bundle` is an unpacked offline bundle."""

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

        Whoever is a server already stays one: the robot may have chosen others since, and what the
        cluster knows is only there.
        """
        wanted = choose_servers(self.cluster)
        if len(self.standing) > len(wanted):
            return wanted
        first = (name for name in wanted if name in self.standing)
        return tuple(dict.fromkeys((*first, *self.standing, *wanted)))[: len(wanted)]

    @property
    def clients(self) -> tuple[str, ...]:
        """Names of the other nodes."""
        return tuple(n.name for n in self.cluster.nodes if n.name not in self.servers)

    @cached_property
    def claim(self) -> str:
        """What a host of this cluster holds in its claim file: name and id."""
        return f"{self.cluster.name} {cluster_id(self.folder)}"

    @cached_property
    def secrets(self) -> secrets.Secrets:
        """Tokens and gossip keys; made here when this is the first use."""
        return secrets.load_or_create(self.folder / SECRETS_FILE, self.cluster)

    @cached_property
    def authorities(self) -> certificates.Authorities:
        """The certificate authorities; made here when this is the first use."""
        return certificates.load_or_create_authorities(
            self.folder / "pki", self.cluster.name, datetime.now(UTC)
        )

    def files(self, name: str) -> tuple[NodeFile, ...]:
        """Everything but programs that belongs on a node."""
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
        """The units that run Bob itself on a node."""
        return agents.own_units(self.cluster, self.cluster.node(name), server=name in self.servers)

    def issued(self, name: str) -> certificates.NodeCertificates:
        """The certificates of a node; made here when this is their first use."""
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
        """What the operator's other commands know of this cluster."""
        return Context.of(self.cluster, self.servers)

    def secret_files(self) -> tuple[Path, ...]:
        """What cannot be made again: tokens, gossip keys and the authorities with their keys."""
        pki_files = ("consul-ca.pem", "consul-ca-key.pem", "nomad-ca.pem", "nomad-ca-key.pem")
        return (self.folder / SECRETS_FILE, *(self.folder / "pki" / name for name in pki_files))

    def consul(self, network: NetworkName) -> Consul:
        """The Consul API of a network, with the right to do everything; connections are kept."""
        if network not in self._consul:
            known = self.client_context
            urls = [known.consul_url(server, network) for server in known.servers]
            token = self.secrets.consul_management[network].get_secret_value()
            self._consul[network] = Consul.any(urls, token, known.consul_ca_file)
        return self._consul[network]

    def consul_of(self, server: str, network: NetworkName) -> Consul:
        """The Consul API of a network on one server."""
        known = self.client_context
        node = next(node for node in known.servers if node.name == server)
        token = self.secrets.consul_management[network].get_secret_value()
        return Consul(known.consul_url(node, network), token, known.consul_ca_file)

    def nomad_of(self, server: str) -> Nomad:
        """The Nomad API of one server, without a token: for how it stands to the others."""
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
        """The Nomad API, with the right to do everything; connections are kept."""
        return self._nomad


def cluster_id(folder: Path) -> str:
    """The id that tells this cluster from another of the same name; made once."""
    with locked(folder):
        path = folder / CLUSTER_ID_FILE
        if known := read_private(path):
            return known.decode().strip()
        made = new_id()
        write_private(path, made.encode() + b"\n")
        return made
