"""Renders every file that Bob puts on a node, except the programs.

The output is deterministic, so a probe can compare checksums and skip unchanged files. No file with
a secret is world-readable: Consul's files are owned by root and readable by its group, and Nomad's
are readable only by root.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import PurePosixPath

from bob.provision import consul_config, nomad_config
from bob.provision.agent_config import CONFIG_FILE as AGENT_CONFIG_FILE
from bob.provision.agent_config import (
    HA_CONFIG_FILE,
    HEALTH_CONFIG_FILE,
    AgentConfig,
    ha_config,
    health_config,
)
from bob.provision.agents import (
    BIN_DIR,
    BOB_DATA_DIR,
    BOB_RUN_DIR,
    BOB_UNIT,
    CONSUL_RPC_PORT,
    CONSUL_USER,
    DOCKER_TRUST,
    HA_CONFIG_DIR,
    HA_DATA_DIR,
    HA_RUN_DIR,
    HA_UNIT,
    HEALTH_RUN_DIR,
    HEALTH_UNIT,
    LOOPBACK,
    NOMAD_CONFIG_DIR,
    NOMAD_DATA_DIR,
    NOMAD_UNIT,
    UNIT_DIR,
    ConsulAgent,
    consul_agent,
    consul_agents,
    runs_ha,
)
from bob.provision.certificates import Authorities, KeyPair, NodeCertificates
from bob.provision.rendering import NodeFile, render, text_file
from bob.provision.resolver import Resolver
from bob.provision.secrets import Secrets
from inventory.model import Cluster, Node
from inventory.names import COMPUTE, NetworkName

HA_FILES = (
    f"{HA_CONFIG_DIR}/*",
    f"{UNIT_DIR}/{HA_UNIT}.service",
    f"{UNIT_DIR}/*.service.d/{HA_UNIT}.conf",
)
"""Glob patterns for computeha's files, including drop-ins for any earlier compute unit."""
HA_STATE = (f"{HA_DATA_DIR}/*", f"{HA_RUN_DIR}/*")
"""Glob patterns for the state that computeha writes."""

WAIT_SCRIPT = BIN_DIR / "wait-for-consul"
SECRETS_SCRIPT = BIN_DIR / "secrets-in-memory"
SECRETS_MEGABYTES = 16  # upper limit; Nomad gives a task 1 MB unless its job asks for more
WAIT_SECONDS = 60  # a cold start of the whole cluster elects a leader in 4-6 s (measured)

PERMIT = "open"  # file that computeha creates in its run directory when nova-compute may start

# systemd's StateDirectory and RuntimeDirectory are relative to these.
_VAR_LIB = PurePosixPath("/var/lib")
_RUN = PurePosixPath("/run")


def files_for(
    cluster: Cluster,
    node: Node,
    servers: Sequence[str],
    secrets: Secrets,
    authorities: Authorities,
    certificates: NodeCertificates,
    resolver: Resolver,
    *,
    limits: nomad_config.HostLimits | None = None,
    bootstrap: bool = True,
    own_address: bool = True,
) -> tuple[NodeFile, ...]:
    """Return one node's files, in the order in which they are written.

    See `consul_config` for `servers` and `bootstrap`, and `nomad_config` for `own_address`. The
    group `consul` must exist on the host. Directories need no special mode, since each private file
    has its own.
    """
    consul = (
        file
        for agent in consul_agents(cluster)
        for file in _consul_files(
            agent,
            consul_config.consul_config(
                cluster,
                node,
                agent.network,
                servers,
                secrets,
                recursors=resolver.recursors(),
                bootstrap=bootstrap,
            ),
            authorities.consul,
            certificates.consul[agent.network],
        )
    )
    nomad = nomad_config.nomad_config(
        cluster,
        node,
        servers,
        secrets,
        limits=limits,
        bootstrap=bootstrap,
        own_address=own_address,
    )
    own = AgentConfig.of(cluster, node, servers, secrets)
    return (
        *consul,
        *_nomad_files(nomad, authorities.nomad, certificates.nomad),
        # Docker reads this CA on each pull from the cluster's registry.
        NodeFile(str(DOCKER_TRUST / "ca.crt"), authorities.nomad.certificate),
        NodeFile(str(AGENT_CONFIG_FILE), own.content(), 0o600),
        text_file(f"{UNIT_DIR}/{BOB_UNIT}.service", bob_unit()),
        *health_files(cluster, node, servers, secrets),
        *ha_files(cluster, node, servers, secrets),
    )


def health_files(
    cluster: Cluster, node: Node, servers: Sequence[str], secrets: Secrets
) -> tuple[NodeFile, ...]:
    """Return healthcheck's files, or nothing if the cluster's secrets predate healthcheck."""
    token = secrets.healthchecks.get(node.name)
    if token is None:
        return ()
    config = health_config(cluster, node, servers, token)
    return (
        NodeFile(str(HEALTH_CONFIG_FILE), config, 0o600),
        text_file(f"{UNIT_DIR}/{HEALTH_UNIT}.service", health_unit()),
    )


def ha_files(
    cluster: Cluster, node: Node, servers: Sequence[str], secrets: Secrets
) -> tuple[NodeFile, ...]:
    """Return computeha's files, if it runs on this node. All of them match `HA_FILES`."""
    wanted, server = cluster.compute_ha, node.name in servers
    if wanted is None or not runs_ha(cluster, node, server=server):
        return ()
    config = ha_config(cluster, node, secrets, wanted, server=server)
    files = (
        NodeFile(str(HA_CONFIG_FILE), config, 0o600),
        text_file(f"{UNIT_DIR}/{HA_UNIT}.service", ha_unit(wanted.compute_unit)),
    )
    if COMPUTE not in node.roles:
        return files
    gate = f"{UNIT_DIR}/{wanted.compute_unit}.service.d/{HA_UNIT}.conf"
    return (*files, text_file(gate, ha_gate(closed=wanted.mode == "act")))


def certificate_files(cluster: Cluster, certificates: NodeCertificates) -> tuple[NodeFile, ...]:
    """Return only the certificate and key files of a node's agents."""
    consul = (
        file
        for agent in consul_agents(cluster)
        for file in _of_consul(agent, certificates.consul[agent.network])
    )
    return (*consul, *_of_nomad(certificates.nomad))


def _consul_file(agent: ConsulAgent, name: str, content: bytes) -> NodeFile:
    return NodeFile(str(agent.config_dir / name), content, 0o640, group=CONSUL_USER)


def _of_consul(agent: ConsulAgent, pair: KeyPair) -> tuple[NodeFile, ...]:
    return (
        _consul_file(agent, consul_config.CERTIFICATE_FILE, pair.certificate),
        _consul_file(agent, consul_config.KEY_FILE, pair.key),
    )


def _consul_files(
    agent: ConsulAgent, config: consul_config.Config, authority: KeyPair, certificate: KeyPair
) -> tuple[NodeFile, ...]:
    return (
        _consul_file(agent, consul_config.CA_FILE, authority.certificate),
        *_of_consul(agent, certificate),
        _consul_file(agent, consul_config.CONFIG_FILE, _json(config)),
        text_file(f"{UNIT_DIR}/{agent.unit}.service", consul_unit(agent)),
    )


def _nomad_file(name: str, content: bytes) -> NodeFile:
    return NodeFile(str(NOMAD_CONFIG_DIR / name), content, 0o600)


def _of_nomad(pair: KeyPair) -> tuple[NodeFile, ...]:
    return (
        _nomad_file(nomad_config.CERTIFICATE_FILE, pair.certificate),
        _nomad_file(nomad_config.KEY_FILE, pair.key),
        # Docker's client certificate for the cluster's registry.
        NodeFile(str(DOCKER_TRUST / "client.cert"), pair.certificate, 0o600),
        NodeFile(str(DOCKER_TRUST / "client.key"), pair.key, 0o600),
    )


def _nomad_files(
    config: nomad_config.Config, authority: KeyPair, certificate: KeyPair
) -> tuple[NodeFile, ...]:
    return (
        _nomad_file(nomad_config.CA_FILE, authority.certificate),
        *_of_nomad(certificate),
        _nomad_file(nomad_config.CONFIG_FILE, _json(config)),
        text_file(str(WAIT_SCRIPT), wait_script(), 0o755),
        text_file(str(SECRETS_SCRIPT), secrets_script(), 0o755),
        text_file(f"{UNIT_DIR}/{NOMAD_UNIT}.service", nomad_unit()),
    )


def _json(config: dict[str, object]) -> bytes:
    return json.dumps(config, indent=2, sort_keys=True).encode() + b"\n"


def consul_unit(agent: ConsulAgent) -> str:
    """Render the systemd unit of a Consul agent."""
    return render(
        "consul.service.j2",
        agent=agent,
        # Pass the file: given the directory, Consul warns twice about each certificate in it.
        config_file=agent.config_dir / consul_config.CONFIG_FILE,
        user=CONSUL_USER,
        bin_dir=BIN_DIR,
        state_dir=agent.data_dir.relative_to(_VAR_LIB),
    )


def nomad_unit() -> str:
    """Render the Nomad agent's systemd unit, which is the same on every node."""
    return render(
        "nomad.service.j2",
        consul_unit=consul_agent(NetworkName.MGMT).unit,
        wait_script=WAIT_SCRIPT,
        secrets_script=SECRETS_SCRIPT,
        wait_seconds=WAIT_SECONDS,
        bin_dir=BIN_DIR,
        config_dir=NOMAD_CONFIG_DIR,
        state_dir=NOMAD_DATA_DIR.relative_to(_VAR_LIB),
    )


def bob_unit() -> str:
    """Render bob-agent's systemd unit, which is the same on every node."""
    return render(
        "bob-agent.service.j2",
        consul_unit=consul_agent(NetworkName.MGMT).unit,
        program=BIN_DIR / BOB_UNIT,
        config_file=AGENT_CONFIG_FILE,
        run_dir=BOB_RUN_DIR.relative_to(_RUN),
        state_dir=BOB_DATA_DIR.relative_to(_VAR_LIB),
    )


def health_unit() -> str:
    """Render healthcheck's systemd unit, which is the same on every node."""
    return render(
        "healthcheck.service.j2",
        consul_unit=consul_agent(NetworkName.MGMT).unit,
        program=BIN_DIR / BOB_UNIT,
        config_file=HEALTH_CONFIG_FILE,
        run_dir=HEALTH_RUN_DIR.relative_to(_RUN),
    )


def ha_unit(compute_unit: str) -> str:
    """Render computeha's systemd unit, which is ordered before `compute_unit`."""
    return render(
        "computeha.service.j2",
        consul_unit=consul_agent(NetworkName.MGMT).unit,
        compute_unit=compute_unit,
        program=BIN_DIR / BOB_UNIT,
        config_file=HA_CONFIG_FILE,
        run_dir=HA_RUN_DIR.relative_to(_RUN),
        state_dir=HA_DATA_DIR.relative_to(_VAR_LIB),
    )


def ha_gate(*, closed: bool) -> str:
    """Render the nova-compute drop-in. If `closed`, starting requires computeha's permit."""
    return render("compute-gate.conf.j2", closed=closed, permit=HA_RUN_DIR / PERMIT)


def wait_script() -> str:
    """Render the script that delays Nomad until Consul is ready. Needs bash and coreutils."""
    return render(
        "wait-for-consul.j2",
        config=NOMAD_CONFIG_DIR / nomad_config.CONFIG_FILE,
        address=LOOPBACK,
        http_port=consul_agent(NetworkName.MGMT).http_port,
        rpc_port=CONSUL_RPC_PORT,
        seconds=WAIT_SECONDS,
    )


def secrets_script() -> str:
    """Render the script that remounts the tasks' secrets directories as tmpfs after a reboot."""
    return render(
        "secrets-in-memory.j2",
        unit=NOMAD_UNIT,
        data_dir=NOMAD_DATA_DIR,
        megabytes=SECRETS_MEGABYTES,
    )
