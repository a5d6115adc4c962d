"""The cluster's random secrets, generated once and kept in one private file.

A running cluster depends on its secrets, so this module never changes an existing value. It only
adds values for new nodes and networks. Values are `SecretStr`, which masks them in reprs, logs and
tracebacks. `cryptography` is only needed for the robot's SSH key, and is imported lazily to keep
bob-agent small.
"""

from __future__ import annotations

import base64
import json
import secrets as random
import uuid
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Annotated, TypeVar

from pydantic import BaseModel, ConfigDict, Field, SecretStr, ValidationError

from bob.errors import BobError
from bob.paths import locked, read_private, write_private
from inventory.model import Cluster
from inventory.names import NetworkName
from inventory.values import FrozenMap, FrozenMapping

SCHEMA = "bob/secrets/1"
GOSSIP_KEY_BYTES = 32  # AES-256, the longest key that Consul and Nomad accept
ROBOT_FIELDS = ("bob_agents", "robot", "requests", "ssh_key")  # older files lack them
# Omitted when empty, so that an older Bob can read the secrets of a cluster without compute HA.
COMPUTE_HA_FIELDS = ("compute_ha", "compute_ha_events")

Key = TypeVar("Key")
Secret = Annotated[SecretStr, Field(min_length=1)]


class SecretsUnusable(BobError):
    """The file with the cluster's secrets cannot be used."""


class Secrets(BaseModel):
    """All random secrets of one cluster. Tokens are UUIDs, gossip keys 32 bytes in base64."""

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True)

    cluster: str
    generation: int = 0
    """Number of token rotations so far. Accessor ids are derived from it."""
    consul_gossip: FrozenMap[NetworkName, Secret]
    """Gossip key of each network."""
    nomad_gossip: Secret
    """Gossip key of the Nomad servers."""
    consul_management: FrozenMap[NetworkName, Secret]
    """Consul management token of each datacenter."""
    nomad_management: Secret
    """Nomad management token."""
    consul_agents: FrozenMap[str, FrozenMap[NetworkName, Secret]]
    """Token of each Consul agent: by node, then by network."""
    nomad_agents: FrozenMap[str, Secret]
    """Consul token of each node's Nomad agent."""
    dns: Secret
    """Consul token that the mgmt agents use for DNS queries."""
    operator: Secret
    """Read-only Consul token for operators and the CLI, valid on every network."""
    bob_agents: FrozenMap[str, Secret]
    """Consul token of each node's bob-agent, for its own tasks and facts (mgmt only)."""
    healthchecks: FrozenMap[str, Secret] = FrozenMapping({})
    """Consul token of each node's healthcheck, valid on every network."""
    compute_ha: FrozenMap[str, Secret] = FrozenMapping({})
    """Consul token of each node's computeha, valid on every network; none without compute HA."""
    compute_ha_events: Secret | None = None
    """Key that computeha uses to authenticate events."""
    robot: FrozenMap[NetworkName, Secret]
    """The robot's Consul management token for each datacenter."""
    requests: Secret
    """Consul token that the CLI uses to submit requests (mgmt only)."""
    ssh_key: Secret
    """Private key, in OpenSSH format, that the robot uses to provision new hosts."""


def load_or_create(path: Path, cluster: Cluster) -> Secrets:
    """Load the secrets, generating and saving any that this cluster is missing.

    The file is replaced atomically and under a lock. Raises `SecretsUnusable` if it is corrupt or
    belongs to another cluster, and `Exposed` if other users can read it.
    """
    with locked(path.parent):
        content = _content(path)
        existing = None
        if content is not None:
            existing = _of_cluster(_validated(_upgraded(content), str(path)), path, cluster.name)
        wanted = complete(existing, cluster)
        new = dump(wanted)
        if json.loads(new) != content:
            write_private(path, new)
        return wanted


def load(path: Path, cluster_name: str) -> Secrets:
    """Read the secrets of a cluster that was initialised. Raises `SecretsUnusable`, `Exposed`."""
    content = _content(path)
    if content is None:
        raise SecretsUnusable(
            f"{path} does not exist", cure="restore a copy from the workstation that ran bob init"
        )
    if "operator" in content and (missing := [n for n in ROBOT_FIELDS if n not in content]):
        raise SecretsUnusable(
            f"{path} was written by an older version of bob: it lacks {', '.join(missing)}",
            cure="run bob init with the same inventory; it adds what is missing",
        )
    return _of_cluster(_validated(content, str(path)), path, cluster_name)


def complete(existing: Secrets | None, cluster: Cluster) -> Secrets:
    """Return all secrets that `cluster` needs, keeping existing ones and generating the rest."""
    networks = cluster.network_names()
    names = [node.name for node in cluster.nodes]
    agents = dict(existing.consul_agents) if existing else {}
    kept = names if cluster.compute_ha else ()
    events = existing.compute_ha_events if existing else None
    for name in names:
        agents[name] = _extended(agents.get(name), networks, new_token)
    return Secrets(
        cluster=cluster.name,
        generation=existing.generation if existing else 0,
        consul_gossip=_extended(
            existing.consul_gossip if existing else None, networks, new_gossip_key
        ),
        nomad_gossip=existing.nomad_gossip if existing else new_gossip_key(),
        consul_management=_extended(
            existing.consul_management if existing else None, networks, new_token
        ),
        nomad_management=existing.nomad_management if existing else new_token(),
        consul_agents=agents,
        nomad_agents=_extended(existing.nomad_agents if existing else None, names, new_token),
        dns=existing.dns if existing else new_token(),
        operator=existing.operator if existing else new_token(),
        bob_agents=_extended(existing.bob_agents if existing else None, names, new_token),
        healthchecks=_extended(existing.healthchecks if existing else None, names, new_token),
        compute_ha=_extended(existing.compute_ha if existing else None, kept, new_token),
        compute_ha_events=events or (new_token() if cluster.compute_ha else None),
        robot=_extended(existing.robot if existing else None, networks, new_token),
        requests=existing.requests if existing else new_token(),
        ssh_key=existing.ssh_key if existing else new_ssh_key(),
    )


def dump(secrets: Secrets) -> bytes:
    """Serialise the secrets for a file or Consul, in plain text. Never print or log the result."""
    known = {name: value for name, value in secrets if value or name not in COMPUTE_HA_FIELDS}
    content = {"schema": SCHEMA} | {name: _plain(value) for name, value in known.items()}
    return json.dumps(content, indent=2).encode() + b"\n"


def parse(content: bytes, where: str) -> Secrets:
    """Parse the output of `dump`. `where` names the source in errors. Raises `SecretsUnusable`."""
    return _validated(_document(content, where), where)


def new_gossip_key() -> SecretStr:
    """Generate a base64-encoded gossip key."""
    return SecretStr(base64.b64encode(random.token_bytes(GOSSIP_KEY_BYTES)).decode())


def new_token() -> SecretStr:
    """Generate a token secret: a random UUID, as Consul and Nomad require."""
    return SecretStr(str(uuid.UUID(bytes=random.token_bytes(16), version=4)))


def _content(path: Path) -> dict[str, object] | None:
    """Read and parse the secrets file; return None if it does not exist."""
    content = read_private(path)
    return None if content is None else _document(content, str(path))


def _document(content: bytes, where: str) -> dict[str, object]:
    """Parse the JSON and check its schema version."""
    try:
        values = json.loads(content)
    except ValueError:
        values = None
    if not isinstance(values, dict):
        raise SecretsUnusable(f"{where} is damaged (not a JSON object)", cure=_copy_of(where))
    if (schema := values.get("schema")) != SCHEMA:
        raise SecretsUnusable(
            f"{where} has the format {schema!r}, but this version of bob reads {SCHEMA!r}",
            cure="use the version of bob that wrote it",
        )
    return values


def _upgraded(content: dict[str, object]) -> dict[str, object]:
    """Fill in the fields that older versions of Bob did not write."""
    made: dict[str, object] = {"bob_agents": {}, "robot": {}}
    made |= {"requests": new_token(), "ssh_key": new_ssh_key()}
    return made | content


def _validated(content: dict[str, object], where: str) -> Secrets:
    values = {name: value for name, value in content.items() if name != "schema"}
    try:
        return Secrets.model_validate(values)
    except ValidationError as error:  # hide the message, which may contain secrets
        places = ", ".join(".".join(map(str, one["loc"])) for one in error.errors())
        raise SecretsUnusable(f"{where} is damaged (at {places})", cure=_copy_of(where)) from None


def _of_cluster(found: Secrets, path: Path, cluster_name: str) -> Secrets:
    if found.cluster != cluster_name:
        raise SecretsUnusable(
            f"{path} belongs to cluster {found.cluster!r}, not to {cluster_name!r}",
            cure=_copy_of(path),
        )
    return found


def _copy_of(where: str | Path) -> str:
    return f"restore a copy of {where}; without it the running cluster cannot be managed"


def _extended(
    existing: Mapping[Key, SecretStr] | None, keys: Iterable[Key], make: Callable[[], SecretStr]
) -> Mapping[Key, SecretStr]:
    """Return `existing` plus a new value for each missing key."""
    known = dict(existing or {})
    return FrozenMapping(known | {key: make() for key in keys if key not in known})


def _plain(value: object) -> object:
    """Convert a value to JSON types, unmasking its secrets."""
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    if isinstance(value, Mapping):
        return {str(key): _plain(inner) for key, inner in value.items()}
    return value


def new_ssh_key() -> SecretStr:
    """Generate an Ed25519 private key in OpenSSH format."""
    from cryptography.hazmat.primitives import serialization as form
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    text = Ed25519PrivateKey.generate().private_bytes(
        form.Encoding.PEM, form.PrivateFormat.OpenSSH, form.NoEncryption()
    )
    return SecretStr(text.decode())


def public_line(private: SecretStr, comment: str) -> str:
    """Return the public key as an `authorized_keys` line, without a newline."""
    from cryptography.hazmat.primitives import serialization as form

    key = form.load_ssh_private_key(private.get_secret_value().encode(), password=None)
    half = key.public_key().public_bytes(form.Encoding.OpenSSH, form.PublicFormat.OpenSSH)
    return f"{half.decode()} {comment}"
