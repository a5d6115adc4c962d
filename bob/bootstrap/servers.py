"""Start the Consul and Nomad servers concurrently; neither needs the other to reach quorum.

A Nomad client that registers before the first leader has created the keyring is rejected and
retries only after 15 to 30 seconds (measured). The Nomad servers therefore start with their client
disabled, and the `nomad` module enables it once there is a leader. Servers start as soon as their
binary is on the host, and discover each other while the remaining files are copied.
"""

from __future__ import annotations

import dataclasses
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http import HTTPStatus

from bob.bootstrap.context import InitContext
from bob.clients.consul import Consul
from bob.clients.http import Refused
from bob.clients.ssh import Host
from bob.errors import BobError, Temporary
from bob.operations.step import DONE, Probe, Step, needed
from bob.provision import agents, install, nomad_config
from bob.provision.consul_config import recovery_token
from bob.provision.rendering import NodeFile
from bob.waiting import Deadline
from inventory import NetworkName

NOMAD_CONFIG = f"{agents.NOMAD_CONFIG_DIR}/{nomad_config.CONFIG_FILE}"


class Servers(Step[InitContext]):
    """Start the servers and wait for a leader and all voters, in Nomad and on every network."""

    name = "servers"
    title = "Start the servers: Consul on every network, and Nomad"

    def probe(self, context: InitContext) -> Probe:
        for network in context.cluster.network_names():
            if lack := consul_lack(context, network):
                return needed(lack)
        return needed(lack) if (lack := nomad_lack(context)) else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        units = [agent.unit for agent in agents.consul_agents(context.cluster)]

        def start(host: Host) -> None:
            host.run(install.start_script(units))
            start_nomad(context, host)

        context.fleet.each(start, context.servers)
        first, *others = context.servers
        with ThreadPoolExecutor(len(context.servers)) as pool:
            list(pool.map(lambda name: _introduce(context, name, first), others))
        cure = "See journalctl -u 'consul-*' -u nomad on the servers."
        self.wait_until_done(context, deadline, cure=cure)


def start_nomad(context: InitContext, host: Host) -> None:
    """Start a Nomad server with its client disabled, unless Nomad is already running."""
    if host.run(f"systemctl is-active {agents.NOMAD_UNIT} || :").stdout.strip() == "active":
        return
    final = nomad_config_file(context, host.name)
    if install.differing(host, [final]):
        install.send_files(host, [without_client(final)])
    host.run(install.start_script([agents.NOMAD_UNIT]))


def _introduce(context: InitContext, name: str, other: str) -> None:
    """Join the Consul and Nomad servers on node `name` to those on node `other`.

    Servers look for their peers only at startup. Any that started behind a firewall have given up,
    and bob-agent, which retries continuously, is not running yet.
    """
    known = context.client_context
    node = next(node for node in known.servers if node.name == name)
    addresses = context.cluster.node(other).addresses
    for network in context.cluster.network_names():
        token = recovery_token(context.secrets.consul_agents[name][network])
        consul = Consul(known.consul_url(node, network), token, known.consul_ca_file)
        with suppress(BobError):
            consul.agent.join(str(addresses[network]))
    with suppress(BobError):
        context.nomad_of(name).operator.join(str(addresses[NetworkName.MGMT]))


def consul_lack(context: InitContext, network: NetworkName) -> str:
    """Describe why a network's Consul quorum is incomplete, or return "" if it is complete."""
    consul = context.consul(network)
    try:
        if not consul.leader():
            return f"Consul has no leader on {network}"
        missing = set(context.servers) - consul.operator.raft().voters
    except Temporary:
        return f"Consul is not responding on {network}"
    except Refused as refusal:
        if refusal.status != HTTPStatus.FORBIDDEN:
            raise
        # A new leader briefly serves requests before it has created the management token.
        return f"Consul does not know the management token on {network}"
    return f"{', '.join(sorted(missing))} not a voter on {network}" if missing else ""


def nomad_lack(context: InitContext) -> str:
    """Describe why the Nomad quorum is incomplete, or return "" if it is complete.

    Uses only endpoints that need no token, because Nomad's ACLs are not bootstrapped yet.
    """
    nomad = context.nomad()
    try:
        peers = nomad.peers() if nomad.leader() else frozenset()
    except Temporary:
        return "Nomad is not responding"
    wanted = len(context.servers)
    return f"{len(peers)} of {wanted} Nomad servers in the quorum" if len(peers) < wanted else ""


def nomad_config_file(context: InitContext, name: str) -> NodeFile:
    """Return a node's final Nomad configuration file."""
    return next(file for file in context.files(name) if file.path == NOMAD_CONFIG)


def without_client(file: NodeFile) -> NodeFile:
    """Return a copy of a Nomad configuration file without the `client` block."""
    config = json.loads(file.content)
    del config["client"]
    return dataclasses.replace(file, content=json.dumps(config, indent=2).encode())
