"""An existing sandbox: its saved record, its hosts, and SSH access to them."""

from __future__ import annotations

import json
import shlex
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path

from bob import paths
from bob.errors import Permanent, UsageError
from bob.sandbox import bmc
from bob.sandbox.bmc import Bmc
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.equipment import ADMIN, Equipment
from bob.sandbox.layout import Layout, NodeLayout, check_name

DEFAULT_NAME = "sandbox"


@dataclass(frozen=True)
class Sandbox:
    """An existing sandbox. Its names and paths are in `layout`."""

    layout: Layout
    hierarchies: Hierarchies
    equipment: Equipment = field(default_factory=Equipment)

    @classmethod
    def load(cls, name: str = DEFAULT_NAME) -> Sandbox:
        """Read the record. Raises `UsageError` when there is no such sandbox."""
        check_name(name)
        sandbox = read(paths.sandbox_dir() / name / "sandbox.json")
        if sandbox is None:
            known = ", ".join(names()) or "none"
            raise UsageError(
                f"there is no sandbox {name!r} (there are: {known})",
                cure=f"bob sandbox up --name {name}",
            )
        return sandbox

    def save(self) -> None:
        """Write the record atomically."""
        layout = self.layout
        record = {
            "name": layout.name,
            "slot": layout.slot,
            "nodes": layout.nodes,
            "cgroups": self.hierarchies.to_json(),
            **asdict(self.equipment),
        }
        layout.dir.mkdir(parents=True, exist_ok=True, mode=0o755)
        temporary = layout.record.with_suffix(".new")
        temporary.write_text(json.dumps(record, indent=1) + "\n")
        temporary.rename(layout.record)

    def limit_cpus(self, cpus: float) -> None:
        """Set the CPU quota of all hosts together; 0: none. Raises `Permanent`."""
        try:
            self.hierarchies.limit_cpus(self.layout.cgroup, cpus)
        except OSError as error:
            raise Permanent(
                f"sandbox {self.name!r} is up, but its CPU quota cannot be set: {error}",
                cure="Enable the cgroup controller `cpu` on this machine, or leave out --cpus.",
            ) from error

    @property
    def name(self) -> str:
        return self.layout.name

    @property
    def nodes(self) -> list[NodeLayout]:
        return list(self.layout)

    def node(self, name: str) -> NodeLayout:
        """Return the named host. Raises `UsageError` if it does not exist."""
        return self.layout.node(name)

    def bmc(self, name: str) -> Bmc:
        """Return a client for a host's BMC."""
        return bmc.of(self.node(name))

    def ssh_command(self, name: str, argv: list[str] | None = None) -> list[str]:
        """Build the ssh command that runs `argv` as root in a host, or else opens a shell.

        The arguments are quoted, so they pass through the remote shell unchanged.
        """
        options = {
            "IdentityFile": str(self.layout.ssh_key),
            "IdentitiesOnly": "yes",
            "UserKnownHostsFile": str(self.layout.known_hosts),
            "GlobalKnownHostsFile": "/dev/null",
            "StrictHostKeyChecking": "yes",
            "BatchMode": "yes",
            "ConnectTimeout": "15",
            # A host that loses power does not close the connection.
            "ServerAliveInterval": "5",
            "ServerAliveCountMax": "3",
            "LogLevel": "ERROR",
        }
        words = [f"-o{name}={value}" for name, value in options.items()]
        sudo = self.equipment.sudo
        target = f"{ADMIN if sudo else 'root'}@{self.node(name).addresses['mgmt']}"
        if argv:
            command = [target, shlex.join(["sudo", "--", *argv] if sudo else argv)]
        else:
            command = ["-t", target, *(["sudo -i"] if sudo else [])]
        return ["ssh", "-F", "none", *words, *command]

    def power(self, name: str) -> str:
        """Return the host's actual state, regardless of its BMC: on, off, or hung (frozen)."""
        cgroup = self.node(name).cgroup
        if not self.hierarchies.populated(cgroup):
            return "off"
        return "hung" if self.hierarchies.frozen(cgroup) else "on"


def read(path: Path) -> Sandbox | None:
    """Load a sandbox from its record file; return None if the file does not exist."""
    try:
        record = json.loads(path.read_text())
    except FileNotFoundError:
        return None
    layout = Layout(record["name"], record["slot"], record["nodes"], path.parent.parent)
    chosen = {one.name: record[one.name] for one in fields(Equipment) if one.name in record}
    chosen.update({name: tuple(chosen.get(name, ())) for name in ("layers", "shared")})
    equipment = Equipment(**chosen)
    return Sandbox(layout, Hierarchies.from_json(record["cgroups"]), equipment)


def names() -> list[str]:
    """List the names of all sandboxes on this machine."""
    return sorted(path.parent.name for path in paths.sandbox_dir().glob("*/sandbox.json"))


def all_records() -> list[Sandbox]:
    """Load all sandboxes on this machine."""
    found = [read(paths.sandbox_dir() / name / "sandbox.json") for name in names()]
    return [sandbox for sandbox in found if sandbox]  # one may have been removed meanwhile
