"""Cluster access for a program that runs on one of the servers."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from bob.paths import write_private
from bob.provision import agents, consul_config, nomad_config
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context, KnownNode, Tokens, parsed
from bob.state.view import SERVER
from inventory import NetworkName

CA_FILES = {
    "consul_ca": Path(agents.consul_agent(NetworkName.MGMT).config_dir, consul_config.CA_FILE),
    "nomad_ca": Path(agents.NOMAD_CONFIG_DIR, nomad_config.CA_FILE),
}


@dataclass(frozen=True, kw_only=True)
class NodeContext(Context):
    """A `Context` that needs no state directory, and skips dead servers to avoid timeouts."""

    credentials: Tokens
    alive: frozenset[str] = frozenset()

    @classmethod
    def on_server(cls, records: ClusterRecords) -> NodeContext:
        """Build a context from `records`, which must have the robot's permissions."""
        servers = (name for name, spec in records.nodes().items() if spec.role == SERVER)
        known: dict[str, Any] = vars(Context.of(records.cluster(), servers)) | CA_FILES
        return cls(**known, credentials=Tokens.of(records.secrets()))

    @classmethod
    def unpack(cls, packed: Mapping[str, Any], directory: Path) -> NodeContext:
        """Rebuild a context from the output of `pack`, writing its CA files to `directory`."""
        known = dict(packed["context"])
        del known["schema"]
        for name in CA_FILES:
            known[name] = directory / f"{name}.pem"
            write_private(known[name], packed[name].encode(), durable=False)
        return cls(**vars(parsed(known)), credentials=Tokens(**packed["tokens"]))

    def pack(self) -> dict[str, Any]:
        """Serialize the context, including its tokens, for another process."""
        cas = {name: getattr(self, name).read_text() for name in CA_FILES}
        return {"context": json.loads(self.content()), "tokens": asdict(self.credentials), **cas}

    def among(self, alive: Collection[str]) -> NodeContext:
        """Return a copy that contacts only the servers in `alive`, or all if that leaves none."""
        return replace(self, alive=frozenset(alive))

    @property
    def servers(self) -> tuple[KnownNode, ...]:
        known = super().servers
        return tuple(node for node in known if node.name in self.alive) or known

    @property
    def consul_ca_file(self) -> Path:
        return self.consul_ca

    @property
    def nomad_ca_file(self) -> Path:
        return self.nomad_ca

    def tokens(self) -> Tokens:
        return self.credentials
