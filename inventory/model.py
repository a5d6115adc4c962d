"""The cluster as its operator describes it: frozen models that mirror the YAML file.

The models validate individual values; cross-field checks are in `rules`. Addresses are IPv4. Paths
are absolute after `load`, which resolves them against the file's directory.
"""

from __future__ import annotations

import enum
import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal

from pydantic import (
    BeforeValidator,
    ConfigDict,
    Field,
    SecretStr,
    SerializerFunctionWrapHandler,
    ValidationInfo,
    model_serializer,
    model_validator,
)

from inventory.names import NetworkName
from inventory.servers import FIVE_SERVERS_FROM, deal, server_count
from inventory.servers import LARGE as LARGE  # released under this module
from inventory.servers import REDUNDANT as REDUNDANT  # released under this module
from inventory.servers import majority_zone as majority_zone  # released under this module
from inventory.values import (
    Address,
    Addresses,
    Cidr,
    ClusterLabel,
    Count,
    CountOrAuto,
    Disk,
    FilePath,
    Fingerprint,
    FrozenMap,
    HostFile,
    Label,
    Nic,
    Part,
    Percent,
    Port,
    Registry,
    Seconds,
    Servers,
    Sha256,
    Source,
    UnitName,
    Url,
    Version,
    Vlan,
    Watchdog,
    not_empty,
)

DEFAULT_ZONE = "default"
BMC_PORT, REDFISH_PORT = 623, 443
IPMI, REDFISH = "ipmi", "redfish"
SINGLE_SERVER = "accept-no-redundancy"
# A host reboots in one to two minutes, so a shorter grace period would replace a server on every
# reboot. A much longer one is risky: meanwhile one more failure stops a three-server cluster.
SERVER_GRACE = 120
LATER = ("ceph_config", "ceph_keyring")
Action = Literal["none", "alert", "migrate", "fence"]


class Times(Part):
    """The self-fencing timeline of a compute node, in seconds."""

    lease: Seconds = 8.0
    """A node that no server has answered for this long kills its VMs."""
    kill: Seconds = 5.0
    """Its time to kill them and confirm it."""
    watchdog: Seconds = 10.0
    """After that, its watchdog resets it this much later."""
    margin: Seconds = 5.0
    """The leader waits this much longer before it presumes the VMs dead."""


class ComputeHa(Part):
    """Fencing and evacuation. `compute_ha: {}` takes all defaults."""

    mode: Literal["act", "observe"] = "act"
    """`observe` only logs what it would do."""
    times: Times = Times()
    """Their sum is how long a silent host with a watchdog delays evacuation."""
    isolation: Literal["fence", "keep"] = "fence"
    """A node that loses all servers kills its VMs (`fence`) or keeps them running (`keep`)."""
    confirm: Seconds = 3.0
    """Seconds for which a network must be down; 1 s without a link or without power."""
    hold: Seconds = 10.0
    """Seconds for which a node must be healthy before it returns to service."""
    migrate: Seconds = 600.0
    """Seconds allowed for live migration before the node is fenced."""
    fences: Count = 3
    """A node that was fenced this often within an hour waits for an operator."""
    max_hosts: CountOrAuto = 1
    """If more nodes fail at once, fencing is suspended. `auto` is 1, and 1 more per 10 nodes."""
    max_percent: Percent = 50
    """The same limit, in percent of all compute nodes."""
    window: Seconds = 180.0
    """Seconds for which a fenced node counts towards these limits."""
    shared_disks: bool = False
    """All VM disks are on shared storage, even those that Nova considers local."""
    watchdog: Watchdog = "/dev/watchdog"
    """A device, `ipmi` for the BMC's watchdog, or `none`."""
    compute_unit: UnitName = "nova-compute"
    """The systemd unit of nova-compute."""
    ceph_config: HostFile = "/etc/ceph/ceph.conf"
    """The file with Ceph's monitors, on every node."""
    ceph_keyring: HostFile = "/etc/ceph/ceph.client.computeha.keyring"
    """The key for blocklisting failed nodes, on servers. `none` turns that off."""
    matrix: FrozenMap[str, Action] = Field(default_factory=dict, validate_default=True)
    """Actions by the state of mgmt, storage and tenant, like `up down up: fence`."""

    @property
    def host_limit(self) -> int:
        """`max_hosts` as the daemon takes it, with 0 for `auto`."""
        return 0 if isinstance(self.max_hosts, str) else self.max_hosts

    @model_serializer(mode="wrap")
    def _without_what_is_left_out(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Omit the `LATER` keys at their defaults, so that older inventories keep their digest."""
        later = {name: type(self).model_fields[name].default for name in LATER}
        return {key: one for key, one in serialize(self).items() if later.get(key) != one}


class Firewall(Part):
    """Who may reach the internal ports of Bob's services, besides the nodes."""

    trusted: Annotated[tuple[Source, ...], Field(max_length=1000)] = ()
    """Addresses or subnets that may reach all of them."""
    clients: Literal["anyone", "trusted"] | None = None
    """Who may reach MariaDB, RabbitMQ, Redis and Ceph. Default: `trusted`, but `anyone` for those
    that the cluster had before it had a firewall."""
    enabled: bool = True
    """`false` removes Bob's rules."""


class VmNetwork(Part):
    """A VLAN for VMs."""

    name: Label = "vms"
    """The network's name in Neutron."""
    vlan: Vlan
    """The VLAN id."""
    subnet: Cidr
    """Like 192.168.20.0/24."""
    range: Addresses | None = None
    """The addresses that Bob assigns. Default: your DHCP server assigns them."""
    gateway: Address | Literal["none"] | None = None
    """Default: the subnet's first address."""
    dns: Annotated[tuple[Address, ...], Field(max_length=5)] = ()
    """DNS servers. Default: those of the hosts."""

    @property
    def router(self) -> IPv4Address | None:
        """The gateway's address, if there is one."""
        return None if self.gateway == "none" else self.gateway or self.subnet[1]


class PasswordUnavailable(Exception):
    """A BMC password cannot be read from its configured source."""


class ToolName(enum.StrEnum):
    """A program whose version and checksum the inventory may settle."""

    CONSUL = "consul"
    NOMAD = "nomad"
    CONSUL_TEMPLATE = "consul_template"


class Network(Part):
    """One network of the cluster."""

    cidr: Cidr
    """The subnet, like 10.101.0.0/24."""


JUMP_HOSTS = r"^[^\s,-][^\s,]*(,[^\s,-][^\s,]*)*$"


class Ssh(Part):
    """How the workstation logs in to hosts."""

    user: Annotated[str, Field(min_length=1)] = "root"
    """root, or a user with passwordless sudo or doas."""
    port: Port = 22
    """The port of sshd."""
    key: FilePath | None = None
    """The private key. Default: your agent and your own keys."""
    known_hosts: FilePath | None = None
    """A file with the host keys. Default: each key is pinned at first contact."""
    proxy_jump: Annotated[str, Field(pattern=JUMP_HOSTS)] | None = Field(None, exclude=True)
    """Bastions: `[user@]host[:port]`, comma-separated. Default: from ~/.ssh/config."""
    proxy_command: Annotated[str, Field(min_length=1)] | None = Field(None, exclude=True)
    """A command that connects to `%h` and `%p`. Default: from ~/.ssh/config."""

    @model_validator(mode="after")
    def _one_proxy(self) -> Ssh:
        if self.proxy_jump and self.proxy_command:
            raise ValueError("set proxy_jump or proxy_command, not both")
        return self

    def proxy_keys(self) -> dict[str, str]:
        """Return the proxy settings. Dumps omit them: they never leave the workstation."""
        keys = {"proxy_jump": self.proxy_jump, "proxy_command": self.proxy_command}
        return {key: value for key, value in keys.items() if value}

    def with_proxy(self, keys: dict[str, str]) -> Ssh:
        """Return a copy with its proxy settings replaced by `keys`."""
        return self.model_copy(update=dict.fromkeys(self.proxy_keys()) | keys)


class Bmc(Part):
    """A node's BMC. Set exactly one of the password keys."""

    address: Address
    """Several BMCs may share an address, each with its own port."""
    protocol: Literal["ipmi", "redfish"] = "ipmi"
    """IPMI over LAN, or Redfish over HTTPS."""
    port: Port = BMC_PORT
    """Its UDP port for IPMI. For Redfish, its TCP port, by default 443."""
    fingerprint: Fingerprint | None = None
    """Redfish: the SHA-256 of its certificate. Default: a CA that the hosts trust has signed it."""
    system: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$")] | None = None
    """Redfish: the host's id below /redfish/v1/Systems, if the BMC manages several."""
    user: Annotated[str, Field(min_length=1)]
    """A user that may switch the power."""
    password_file: FilePath | None = None
    """A file that contains only the password."""
    password_env: Annotated[str, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_]*$")] | None = None
    """An environment variable with the password."""
    password: SecretStr | None = None
    """The password itself; accepted with a warning."""

    @model_validator(mode="before")
    @classmethod
    def _port_of_protocol(cls, given: Any) -> Any:
        redfish = isinstance(given, dict) and given.get("protocol") == REDFISH
        return {"port": REDFISH_PORT} | given if redfish else given

    @model_validator(mode="after")
    def _keys_of_protocol(self) -> Bmc:
        if self.protocol != REDFISH and (self.fingerprint or self.system):
            raise ValueError("fingerprint and system need protocol: redfish")
        return self

    @model_serializer(mode="wrap")
    def _without_what_is_not_there(
        self, serialize: SerializerFunctionWrapHandler
    ) -> dict[str, Any]:
        found = _without(serialize(self), "fingerprint", "system")
        return {key: one for key, one in found.items() if (key, one) != ("protocol", IPMI)}

    def endpoint(self) -> dict[str, Any]:
        """Return the BMC's address and protocol settings as JSON values."""
        keys = {"address", "port", "protocol", "fingerprint", "system"}
        return self.model_dump(mode="json", include=keys)

    def login(self) -> dict[str, Any]:
        """Return the fields of a BMC account, without the password."""
        return self.endpoint() | {"user": self.user}

    def read_password(self) -> str:
        """Read the password from its source. Raises `PasswordUnavailable` with the reason."""
        from inventory.document import NotText, read_secret  # lazy: rarely needed

        if self.password is not None:
            return self.password.get_secret_value()
        if self.password_env is not None:
            if found := os.environ.get(self.password_env):
                return found
            raise PasswordUnavailable(f"environment variable {self.password_env} is not set")
        if self.password_file is None:
            raise PasswordUnavailable(f"the BMC {self.address} has no password in the inventory")
        try:
            found = read_secret(self.password_file)
        except NotText as error:
            raise PasswordUnavailable(f"cannot read {self.password_file}: {error}") from None
        if not found:
            raise PasswordUnavailable(f"{self.password_file} is empty")
        return found


def _without(content: dict[str, Any], *optional: str) -> dict[str, Any]:
    """Drop empty optional keys, so that older inventories keep their dump and digest."""
    return {
        key: one for key, one in content.items() if key not in optional or one not in (None, [], ())
    }


class Node(Part):
    """One host."""

    name: Label
    """A DNS label. A node cannot be renamed."""
    zone: Label = DEFAULT_ZONE
    """The failure domain, like a rack. Servers and replicas are spread across zones."""
    addresses: FrozenMap[NetworkName, Address]
    """Its address on each network of the cluster."""
    roles: tuple[Label, ...] = ()
    """`compute` puts the node under compute HA."""
    bmc: Bmc | None = None
    disks: tuple[Disk, ...] = ()
    """Disks for Ceph: paths, `empty`, `empty>=1TB`, `db:PATH` for DBs, `file:20GB` for trials."""
    vm_nic: Nic | None = None
    """A NIC without an address, dedicated to VMs. Default: they share that of mgmt."""
    vm_nic_vlan: Vlan | None = None
    """The VLAN id of mgmt on `vm_nic`, if the switch tags it there."""

    @model_validator(mode="after")
    def _vlan_has_a_nic(self) -> Node:
        if self.vm_nic_vlan and not self.vm_nic:
            raise ValueError("vm_nic_vlan needs vm_nic")
        return self

    @model_serializer(mode="wrap")
    def _without_what_is_not_there(
        self, serialize: SerializerFunctionWrapHandler
    ) -> dict[str, Any]:
        return _without(serialize(self), "disks", "vm_nic", "vm_nic_vlan")


def _ordered(node: Node, known: Node | None) -> Node:
    lists = ("roles", "disks") if known else ()
    same = {
        name: getattr(known, name)
        for name in lists
        if set(getattr(known, name)) == set(getattr(node, name))
    }
    return node.model_copy(update=same) if same else node


class Versions(Part):
    """The versions to install."""

    consul: Version = "1.22.3"
    """Consul's version."""
    nomad: Version = "1.11.3"
    """Nomad's version."""
    consul_template: Version = "0.42.1"
    """consul-template's version."""


class Toolchain(Part):
    """Other sources of the binaries than the vendor's site."""

    mirror: Url | None = None
    """A base URL with the layout of the vendor's release site."""
    sha256: FrozenMap[ToolName, Sha256] = Field(default_factory=dict, validate_default=True)
    """Pinned checksums of the release archives."""
    path: FilePath | None = None
    """A directory with your own binaries, which take precedence."""


def _not_left_open(value: object, info: ValidationInfo) -> object:
    """Reject a key without a value, which looks as if it enabled the section with defaults.

    This applies only when loading a file, which is when there is a validation `context`.
    """
    if value is None and info.context:
        raise ValueError("has no value")
    return value


class Cluster(Part):
    """The whole cluster. Get one from `load`: only that checks the rules between its parts."""

    model_config = ConfigDict(populate_by_name=True)

    name: Annotated[ClusterLabel, Field(alias="cluster")]
    """The cluster's name. Consul datacenters are named `<cluster>-<network>`."""
    networks: FrozenMap[NetworkName, Network]
    """mgmt is required; storage and tenant are optional. Fixed after `bob init`."""
    ssh: Ssh = Ssh()
    servers: Servers | None = None
    """The number of Consul and Nomad servers. Default: 3, or 5 in a large cluster."""
    five_servers_from: Annotated[int, Field(strict=True, ge=5)] = FIVE_SERVERS_FROM
    """The number of nodes from which the default is 5 servers."""
    server_grace: Annotated[int, Field(strict=True, ge=10)] = SERVER_GRACE
    """Seconds after which the robot replaces a failed server."""
    single_server: Literal["accept-no-redundancy"] | None = None
    """Allows one server: with `servers: 1`, or without `servers` until there are three nodes."""
    registry: Registry | None = None
    """The registry that hosts pull images from. Default: the cluster's own."""
    size: Literal["small"] | None = None
    """`small` keeps workers and buffers at their minimum. Default: they follow the hosts' size."""
    free_addresses: Addresses | None = None
    """An unused range on mgmt for the VIP and VMs, like 10.0.0.200-10.0.0.249."""
    vm_network: VmNetwork | None = None
    """The default network of `bob launch`. Default: mgmt."""
    firewall: Firewall | None = None
    compute_ha: Annotated[ComputeHa | None, BeforeValidator(_not_left_open)] = None
    """Enables fencing and evacuation."""
    storage: Literal["ceph"] | None = None
    """`ceph` makes the robot deploy Ceph on the nodes' `disks`."""
    versions: Versions = Versions()
    toolchain: Toolchain = Toolchain()
    nodes: Annotated[
        tuple[Node, ...], BeforeValidator(not_empty), Field(json_schema_extra={"minItems": 1})
    ]

    @model_serializer(mode="wrap")
    def _without_what_is_not_there(
        self, serialize: SerializerFunctionWrapHandler
    ) -> dict[str, Any]:
        optional = ("compute_ha", "free_addresses", "storage", "vm_network", "firewall", "size")
        return _without(serialize(self), *optional)

    def node(self, name: str) -> Node:
        """Return the node with this name. Raises `KeyError`."""
        for node in self.nodes:
            if node.name == name:
                return node
        raise KeyError(name)

    def in_order_of(self, known: Cluster) -> Cluster:
        """Return a copy with nodes, roles and disks in the same order as in `known`.

        The order means nothing to the operator, but determines which nodes become servers first.
        """
        before = {node.name: node for node in known.nodes}
        places = {name: place for place, name in enumerate(before)}
        nodes = sorted(self.nodes, key=lambda node: places.get(node.name, len(places)))
        return self.model_copy(
            update={"nodes": tuple(_ordered(node, before.get(node.name)) for node in nodes)}
        )

    def server_count(self, zones: Sequence[str]) -> int:
        """Return how many servers the cluster should have, given each node's zone."""
        single = self.single_server is not None
        return server_count(zones, self.servers, self.five_servers_from, single=single)

    def network_names(self) -> tuple[NetworkName, ...]:
        """Return the declared networks in the order mgmt, storage, tenant."""
        return tuple(name for name in NetworkName if name in self.networks)

    def without(self, name: str) -> Cluster:
        """Return a copy of the cluster without this node."""
        left = tuple(node for node in self.nodes if node.name != name)
        return self.model_copy(update={"nodes": left})

    def addresses(self, network: NetworkName) -> Mapping[str, IPv4Address]:
        """Return every node's address on one network, by node name, in inventory order."""
        return {node.name: node.addresses[network] for node in self.nodes}

    def digest(self) -> str:
        """Return a SHA-256 (hex) of the settings that define the cluster, to detect changes.

        SSH settings, BMC credentials, `size` and the sources of binaries and images are excluded:
        fixing a wrong key between two runs does not make it a different cluster.
        """
        credentials = {"user", "password", "password_file", "password_env", "fingerprint"}
        content = self.model_dump(
            mode="json",
            exclude={
                "ssh": True,
                "toolchain": True,
                "registry": True,
                "size": True,
                "nodes": {"__all__": {"bmc": credentials}},
            },
        )
        canonical = json.dumps(content, sort_keys=True, separators=(",", ":"))
        return hashlib.sha256(canonical.encode()).hexdigest()


def choose_servers(cluster: Cluster) -> tuple[str, ...]:
    """Choose the server nodes deterministically, and return their names, best first."""
    zones = [node.zone for node in cluster.nodes]
    count = cluster.server_count(zones)
    return tuple(cluster.nodes[position].name for position in deal(zones, count))
