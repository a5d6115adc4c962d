"""The Consul ACL tokens and policies of a cluster.

`consul_access` defines what a datacenter needs before its agents can work. `workload_access`
defines how Nomad jobs authenticate to Consul, and can only be applied once Nomad is up. Nomad
itself has a management token and a single policy: a read-only one for healthcheck.
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from dataclasses import dataclass

from pydantic import SecretStr

from bob.clients.consul import Acl
from bob.clients.consul.acl import AuthMethod, BindingRule, Policy, Role, Token
from bob.provision.agents import HA_UNIT, LOOPBACK, NOMAD_HTTP_PORT, datacenter, runs_ha
from bob.provision.certificates import KeyPair
from bob.provision.nomad_config import CONSUL_AUDIENCE
from bob.provision.policies import (
    CLUSTERCHECK_POLICY,
    DNS_POLICY,
    NOMAD_CLIENT_POLICY,
    NOMAD_SERVER_POLICY,
    OPERATOR_POLICY,
    TASK_POLICY,
    agent_policy,
    ha_policy,
    ha_policy_name,
    health_policy,
    node_policy,
    requests_policy,
)
from bob.provision.secrets import Secrets
from inventory import Cluster, NetworkName

MANAGEMENT_POLICY = "global-management"  # built into Consul
AUTH_METHOD = "nomad-workloads"
TASK_ROLE = "nomad-default-tasks"
_ACCESSORS = uuid.UUID("5b0c6d0e-6d7c-4a52-8f0b-3d6f4f5d7c21")


@dataclass(frozen=True)
class Access:
    """The policies and tokens of one datacenter. Policies must be created first."""

    policies: tuple[Policy, ...]
    tokens: tuple[Token, ...]


@dataclass(frozen=True)
class WorkloadAccess:
    """The ACL objects for Nomad workload logins to the main datacenter, in creation order."""

    policy: Policy
    role: Role
    auth_method: AuthMethod
    binding_rules: tuple[BindingRule, ...]


def consul_access(
    cluster: Cluster, network: NetworkName, servers: Sequence[str], secrets: Secrets
) -> Access:
    """Return the policies and tokens for one network's datacenter. `servers` are node names."""
    policies = [agent_policy(node.name) for node in cluster.nodes]
    policies.append(OPERATOR_POLICY)
    dc = datacenter(cluster, network)

    def token(secret: SecretStr, purpose: str, policy: str) -> Token:
        accessor = _accessor(dc, purpose, secrets.generation)
        return Token(accessor, secret.get_secret_value(), purpose, (policy,))

    tokens = [
        token(
            secrets.consul_agents[node.name][network],
            f"Consul agent of {node.name}",
            agent_policy(node.name).name,
        )
        for node in cluster.nodes
    ]
    tokens.append(token(secrets.operator, "operator", OPERATOR_POLICY.name))
    watched = [node.name for node in cluster.nodes if node.name in secrets.healthchecks]
    policies += [health_policy(name, network) for name in watched]
    tokens += [
        Token(
            _accessor(dc, f"healthcheck of {name}", secrets.generation),
            secrets.healthchecks[name].get_secret_value(),
            f"healthcheck of {name}",
            _health_policies(name, network, server=name in servers),
        )
        for name in watched
    ]
    for node in cluster.nodes:
        if runs_ha(cluster, node, server=node.name in servers) and node.name in secrets.compute_ha:
            policy = ha_policy(node, network, server=node.name in servers)
            policies.append(policy)
            own = secrets.compute_ha[node.name]
            tokens.append(token(own, f"{HA_UNIT} of {node.name}", policy.name))
    tokens.append(token(secrets.robot[network], f"robot of {cluster.name}", MANAGEMENT_POLICY))
    if network is NetworkName.MGMT:
        policies += [node_policy(node.name) for node in cluster.nodes]
        policies += [requests_policy(cluster), CLUSTERCHECK_POLICY]
        tokens += [
            token(
                secrets.bob_agents[node.name],
                f"bob-agent of {node.name}",
                node_policy(node.name).name,
            )
            for node in cluster.nodes
        ]
        tokens.append(token(secrets.requests, "requests", requests_policy(cluster).name))
        policies += [DNS_POLICY, NOMAD_SERVER_POLICY, NOMAD_CLIENT_POLICY]
        tokens.append(token(secrets.dns, "DNS", DNS_POLICY.name))
        tokens += [
            token(
                secrets.nomad_agents[node.name],
                f"Nomad agent of {node.name}",
                (NOMAD_SERVER_POLICY if node.name in servers else NOMAD_CLIENT_POLICY).name,
            )
            for node in cluster.nodes
        ]
    return Access(tuple(policies), tuple(tokens))


def workload_access(nomad_authority: KeyPair) -> WorkloadAccess:
    """Return the equivalent of `nomad setup consul`, with a JWKS URL not tied to one server."""
    return WorkloadAccess(
        policy=TASK_POLICY,
        role=Role(TASK_ROLE, (TASK_POLICY.name,)),
        auth_method=AuthMethod(
            AUTH_METHOD,
            "jwt",
            {
                # Each Consul server asks the Nomad server on its own host.
                "JWKSURL": f"https://{LOOPBACK}:{NOMAD_HTTP_PORT}/.well-known/jwks.json",
                "JWKSCACert": nomad_authority.certificate.decode(),
                "JWTSupportedAlgs": ["RS256"],
                "BoundAudiences": [CONSUL_AUDIENCE],
                "ClaimMappings": {
                    name: name
                    for name in ("nomad_namespace", "nomad_job_id", "nomad_task", "nomad_service")
                },
            },
        ),
        binding_rules=(
            _binding("service", "${value.nomad_service}", '"nomad_service" in value'),
            _binding(
                "role", "nomad-${value.nomad_namespace}-tasks", '"nomad_service" not in value'
            ),
        ),
    )


def _health_policies(node: str, network: NetworkName, *, server: bool) -> tuple[str, ...]:
    """Return a healthcheck token's policies. Servers also run cluster checks, one at a time."""
    own = health_policy(node, network).name
    whole = server and network is NetworkName.MGMT
    return (own, CLUSTERCHECK_POLICY.name) if whole else (own,)


def node_accessors(
    cluster: Cluster, network: NetworkName, node: str, generation: int
) -> tuple[str, ...]:
    """Return the accessor ids of the node-specific tokens in `consul_access`."""
    dc = datacenter(cluster, network)
    agents = ("Consul agent", "bob-agent", "Nomad agent", "healthcheck", HA_UNIT)
    return tuple(_accessor(dc, f"{agent} of {node}", generation) for agent in agents)


def node_policies(node: str) -> tuple[str, ...]:
    """Return the names of the node-specific policies in `consul_access`."""
    health = health_policy(node, NetworkName.MGMT)
    return agent_policy(node).name, node_policy(node).name, health.name, ha_policy_name(node)


def _binding(kind: str, name: str, selector: str) -> BindingRule:
    return BindingRule(AUTH_METHOD, kind, name, selector)


def _accessor(dc: str, purpose: str, generation: int) -> str:
    """Derive a token's accessor id. `generation` distinguishes a token from its replacement."""
    age = f"/{generation}" if generation else ""
    return str(uuid.uuid5(_ACCESSORS, f"{dc}/{purpose}{age}"))


def rights_of(
    cluster: Cluster, network: NetworkName, node: str, servers: Sequence[str], secrets: Secrets
) -> Access:
    """Return the policies and tokens specific to one node in the datacenter of `network`."""
    nobody = cluster.model_copy(update={"nodes": ()})
    alone = cluster.model_copy(update={"nodes": (cluster.node(node),)})
    general = consul_access(nobody, network, servers, secrets)
    found = consul_access(alone, network, servers, secrets)
    return Access(
        tuple(policy for policy in found.policies if policy not in general.policies),
        tuple(token for token in found.tokens if token not in general.tokens),
    )


def surplus(
    cluster: Cluster, network: NetworkName, node: str, servers: Sequence[str], secrets: Secrets
) -> frozenset[str]:
    """Return the accessor ids of node tokens that are unneeded with this set of servers."""
    wanted = rights_of(cluster, network, node, servers, secrets)
    known = frozenset(node_accessors(cluster, network, node, secrets.generation))
    return known - {token.accessor_id for token in wanted.tokens}


def missing(acl: Acl, rights: Access) -> bool:
    """Return whether any token in `rights` is missing from Consul."""
    return bool({token.accessor_id for token in rights.tokens} - acl.accessors())


def grant(acl: Acl, rights: Access) -> None:
    """Create or update the policies and tokens in `rights`."""
    for policy in rights.policies:
        acl.ensure_policy(policy)
    for token in rights.tokens:
        acl.ensure_token(token)
