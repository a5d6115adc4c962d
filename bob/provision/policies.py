"""Least-privilege Consul ACL policies for each of Bob's components.

The keys used by computeha and by operators who control it:

- `computeha/lease/<node>`, on every network: a compute node's lease
- `computeha/orders/<node>`, on every network: orders to that node
- `computeha/…`, on mgmt: the servers' observations, decisions and reports
- `bob/secret/parts/computeha/{bmc,nova}`: credentials for the BMCs and Nova
"""

from __future__ import annotations

from collections.abc import Sequence

from bob.clients.consul.acl import Policy
from bob.keys import (
    ACTIVE,
    CLUSTER_KEY,
    COLLECTOR_KEY,
    COMPUTE_HOSTS,
    CONFIG,
    FACTS,
    FIREWALL_KEY,
    HA_ASKED,
    HA_EVACUATIONS,
    HA_EVENT,
    HA_HOSTS,
    HA_KEYS,
    HA_LEASES,
    HA_ORDERS,
    HA_PAUSE_KEY,
    HA_SECRETS,
    HA_SIGHTINGS,
    HEALTH,
    HEALTH_NOMAD_TOKEN_KEY,
    HEALTH_PAUSES,
    HISTORY,
    LEADER_KEY,
    NAS_REPORTS,
    NODES,
    OPERATIONS,
    PAUSE_KEY,
    PAYLOADS,
    SECRETS,
    SERVICES,
    STORAGE,
    TASKS,
    TIERS_KEY,
)
from bob.provision.agents import CEPH_SERVICES, FIREWALL_SERVICE, HA_UNIT, STORE_SERVICE
from inventory import Cluster, NetworkName, Node
from inventory.names import COMPUTE

HEALTH_NOMAD_POLICY = "bob-healthcheck"
HEALTH_NOMAD_RULES = """\
namespace "*" { capabilities = ["list-jobs", "read-job"] }
node { policy = "read" }
"""
REQUESTS = (OPERATIONS, ACTIVE, SERVICES, HISTORY)
Rule = tuple[str, str, str]
"""Resource, segment, disposition: ("key", "bob/leader", "read")."""
HA_FOLDERS = (HA_SIGHTINGS, HA_HOSTS, HA_EVACUATIONS, HA_ASKED)
"""The key prefixes on mgmt that hold one key per node."""
HA_REQUESTS: tuple[Rule, ...] = (
    ("key_prefix", HA_ASKED, "write"),
    ("key", HA_PAUSE_KEY, "write"),
)
_LEADING: tuple[Rule, ...] = (
    ("key_prefix", HA_KEYS, "write"),
    ("key_prefix", HA_SECRETS, "read"),
    ("key_prefix", COMPUTE_HOSTS, "read"),
    ("key", CLUSTER_KEY, "read"),
    ("key_prefix", NODES, "read"),
)
_REACHING: tuple[Rule, ...] = (
    ("key_prefix", HA_LEASES, "read"),
    ("key_prefix", HA_ORDERS, "write"),
)


def hcl(rules: Sequence[Rule], **whole: str) -> str:
    """Render rules as HCL. `whole` sets resources that have no segments, such as `operator`."""
    lines = [f'{kind} "{segment}" {{ policy = "{policy}" }}' for kind, segment, policy in rules]
    lines += [f'{kind} = "{policy}"' for kind, policy in whole.items()]
    return "\n".join(lines) + "\n"


def _policy(name: str, description: str, rules: str) -> Policy:
    return Policy(name=name, rules=rules, description=description)


def agent_policy(node: str) -> Policy:
    """Return a Consul agent's policy: write its own node, and read services."""
    return _policy(
        f"bob-agent-{node}",
        f"Consul agent of {node}",
        hcl([("node", node, "write"), ("service_prefix", "", "read")]),
    )


def node_policy(node: str) -> Policy:
    """Return bob-agent's policy: run tasks and publish facts for its own node only."""
    return _policy(
        f"bob-node-{node}",
        f"bob-agent of {node}",
        hcl(
            [
                ("agent", node, "read"),
                ("key_prefix", f"{TASKS}{node}/", "write"),
                ("key", f"{FACTS}{node}", "write"),
                ("key_prefix", f"{PAYLOADS}{node}/", "read"),
                ("key", CLUSTER_KEY, "read"),
                ("key", LEADER_KEY, "read"),
                ("key", PAUSE_KEY, "read"),
                ("key", FIREWALL_KEY, "read"),
                ("key", TIERS_KEY, "read"),
                ("key", f"{NAS_REPORTS}{node}", "write"),
                ("key_prefix", NODES, "read"),
                ("node", node, "read"),
                ("service", "bob", "write"),
                ("service", STORE_SERVICE, "write"),  # to deregister it after a demotion
                *(("service", name, "write") for name in (*CEPH_SERVICES, FIREWALL_SERVICE)),
                ("service_prefix", "", "read"),  # the ports of the instances on its node
                ("session", node, "read"),
            ]
        ),
    )


def health_policy(node: str, network: NetworkName) -> Policy:
    """Return healthcheck's policy: list nodes and, on mgmt, report its own node's health."""
    rules = [("node_prefix", "", "read")]
    if network is NetworkName.MGMT:
        rules += [
            ("key", f"{HEALTH}nodes/{node}", "write"),
            ("key", f"{HEALTH_PAUSES}{node}", "write"),
            ("key", COLLECTOR_KEY, "read"),
            ("service", "nodecheck", "write"),
            ("session", node, "write"),
        ]
    return _policy(f"bob-health-{node}", f"healthcheck of {node}", hcl(rules))


def requests_policy(cluster: Cluster) -> Policy:
    """Return the CLI's policy for submitting requests.

    The policy excludes writes to the leader lock, which a plain write would break.
    """
    rules = [
        *_SEE_ALL_BUT_SECRETS,
        ("key", PAUSE_KEY, "write"),
        # Consul requires write permission even for the checks in a transaction. A request uses such
        # a check to make sure that its operation has not already finished.
        *(("key_prefix", folder, "write") for folder in REQUESTS),
        *(HA_REQUESTS if cluster.compute_ha else ()),
    ]
    description = "The command line when it records a wish for the robot"
    return _policy("bob-requests", description, hcl(rules, operator="read"))


def ha_policy(node: Node, network: NetworkName, *, server: bool) -> Policy:
    """Return the policy of one node's computeha in a network's datacenter.

    A compute node writes its own lease and reads its own orders. Servers monitor all compute nodes:
    they write all of computeha's state on mgmt, and read leases and write orders on other networks.
    """
    mgmt = network is NetworkName.MGMT
    rules: list[Rule] = [("node_prefix", "", "read")]
    rules.append(("agent", node.name, "write"))  # to rejoin a gossip pool
    rules.append(("event", HA_EVENT, "write" if server else "read"))
    if COMPUTE in node.roles:
        rules.append(("key", f"{HA_LEASES}{node.name}", "write"))
        # A key rule overrides a prefix rule, so servers need "write" here too.
        rules.append(("key", f"{HA_ORDERS}{node.name}", "write" if server else "read"))
    if mgmt:
        rules.append(("service", HA_EVENT, "write"))
    if server:
        rules += _LEADING if mgmt else _REACHING
    if server and mgmt:
        rules.append(("session", node.name, "write"))
    return _policy(ha_policy_name(node.name), f"{HA_UNIT} of {node.name}", hcl(rules))


def ha_policy_name(node: str) -> str:
    """Return the name of a node's computeha policy, which is the same on every network."""
    return f"bob-{HA_UNIT}-{node}"


DNS_POLICY = _policy(
    "bob-dns",
    "Answers of the mgmt agents to DNS questions",
    hcl([(kind, "", "read") for kind in ("node_prefix", "service_prefix", "query_prefix")]),
)

_NOMAD_RULES = [
    ("agent_prefix", "", "read"),
    ("node_prefix", "", "read"),
    # Workloads register with their own identity, but the agent removes what they leave behind.
    ("service_prefix", "", "write"),
]
NOMAD_SERVER_POLICY = _policy("bob-nomad-server", "Nomad agents of servers", hcl(_NOMAD_RULES))
NOMAD_CLIENT_POLICY = _policy("bob-nomad-client", "Nomad agents of clients", hcl(_NOMAD_RULES))

_SEE_ALL_BUT_SECRETS = [
    ("agent_prefix", "", "read"),
    ("event_prefix", "", "read"),
    ("key_prefix", "", "read"),
    ("key_prefix", SECRETS, "deny"),
    ("node_prefix", "", "read"),
    ("query_prefix", "", "read"),
    ("service_prefix", "", "read"),
    ("session_prefix", "", "read"),
]
OPERATOR_POLICY = _policy(
    "bob-operator",
    "People and the command line: see everything but secrets, change nothing",
    hcl(_SEE_ALL_BUT_SECRETS, operator="read"),
)

CLUSTERCHECK_POLICY = _policy(
    "bob-clustercheck",
    "The healthchecks of servers: one of them looks at everything but secrets, and tells",
    hcl(
        [
            ("key", f"{HEALTH}cluster", "write"),
            ("key", f"{HEALTH}leader", "write"),
            ("key", LEADER_KEY, "read"),
            ("key_prefix", NODES, "read"),
            ("key_prefix", STORAGE, "read"),
            ("key", HEALTH_NOMAD_TOKEN_KEY, "read"),
            ("service_prefix", "", "read"),
            ("service", "clustercheck", "write"),
        ],
        operator="read",
    ),
)

TASK_POLICY = _policy(
    "policy-nomad-tasks",
    "Tasks of Nomad: configuration, which services are deployed, and the catalog",
    hcl(
        [
            ("key_prefix", SERVICES, "read"),
            ("key_prefix", CONFIG, "read"),
            ("node_prefix", "", "read"),
            ("service_prefix", "", "read"),
        ]
    ),
)
