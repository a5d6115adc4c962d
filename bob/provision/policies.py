"""What each part may do in Consul: policies as data, the least that works.

What computeha may use, and people who tell it something:

computeha/lease/<node>     on every network: what a compute node promises
computeha/orders/<node>    on every network: what it is told to do
computeha/…              on mgmt: what the servers see, decide and report
bob/secret/parts/computeha/{bmc,nova}    how it logs in to BMCs and to Nova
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
    NODES,
    OPERATIONS,
    PAUSE_KEY,
    PAYLOADS,
    SECRETS,
    SERVICES,
    STORAGE,
    TASKS,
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
"""On mgmt: each holds a key for a node."""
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
    """HCL of rules, and of resources without segments."""
    lines = [f'{kind} "{segment}" {{ policy = "{policy}" }}' for kind, segment, policy in rules]
    lines += [f'{kind} = "{policy}"' for kind, policy in whole.items()]
    return "\n".join(lines) + "\n"


def _policy(name: str, description: str, rules: str) -> Policy:
    return Policy(name=name, rules=rules, description=description)


def agent_policy(node: str) -> Policy:
    """A Consul agent writes its own node and nothing else, and reads services."""
    return _policy(
        f"bob-agent-{node}",
        f"Consul agent of {node}",
        hcl([("node", node, "write"), ("service_prefix", "", "read")]),
    )


def node_policy(node: str) -> Policy:
    """bob-agent does the tasks of its own node and tells what it is; nothing of another node."""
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
    """The healthcheck of a node sees who is there; on mgmt it tells how its own node is."""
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
    """The command line writes requests, never the leader's lock, which a plain write breaks."""
    rules = [
        *_SEE_ALL_BUT_SECRETS,
        ("key", PAUSE_KEY, "write"),
        # In a transaction Consul asks for the right to write even where it only looks: there
        # the request makes sure that its operation is not finished already.
        *(("key_prefix", folder, "write") for folder in REQUESTS),
        *(HA_REQUESTS if cluster.compute_ha else ()),
    ]
    description = "The command line when it records a wish for the robot"
    return _policy("bob-requests", description, hcl(rules, operator="read"))


def ha_policy(node: Node, network: NetworkName, *, server: bool) -> Policy:
    """The policy of one node's computeha in the datacenter of a network.

    A compute node writes its own lease and reads its own order. Servers judge all of them: on mgmt
    they keep everything about it, on other networks they read leases and give orders.
    """
    mgmt = network is NetworkName.MGMT
    rules: list[Rule] = [("node_prefix", "", "read")]
    rules.append(("agent", node.name, "write"))  # to join a pool again that it has lost
    rules.append(("event", HA_EVENT, "write" if server else "read"))
    if COMPUTE in node.roles:
        rules.append(("key", f"{HA_LEASES}{node.name}", "write"))
        # The rule of a key counts more than that of a folder around it.
        rules.append(("key", f"{HA_ORDERS}{node.name}", "write" if server else "read"))
    if mgmt:
        rules.append(("service", HA_EVENT, "write"))
    if server:
        rules += _LEADING if mgmt else _REACHING
    if server and mgmt:
        rules.append(("session", node.name, "write"))
    return _policy(ha_policy_name(node.name), f"{HA_UNIT} of {node.name}", hcl(rules))


def ha_policy_name(node: str) -> str:
    """The same on every network."""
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
