"""The evaluated status of a cluster, in the shape of `bob status -o json`."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from inventory import NetworkName

if TYPE_CHECKING:
    from bob.state.pause import Pause

SCHEMA = "bob/status/1"


class AgentState(enum.StrEnum):
    """The state of a node's Consul agent on one network."""

    ALIVE = "alive"
    FAILED = "failed"
    LEFT = "left"
    ABSENT = "absent"
    UNKNOWN = "unknown"


class NomadState(enum.StrEnum):
    """The state of a node's Nomad client. `MAINTENANCE` means ready but ineligible."""

    READY = "ready"
    MAINTENANCE = "maintenance"
    DOWN = "down"
    ABSENT = "absent"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status of one node.

    `consul_voter` means a voter on every network. The voter fields are None if no server responded.
    """

    name: str
    zone: str
    networks: Mapping[NetworkName, AgentState]
    server: bool
    consul_voter: bool | None
    nomad_voter: bool | None
    nomad: NomadState
    version: str | None = None


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    """The desired and healthy instance counts of a Nomad service job."""

    name: str
    desired: int
    healthy: int


@dataclass(frozen=True, slots=True)
class RobotStatus:
    """The status of the robot. All fields are empty if it could not be read.

    `leader` is a node name and `sentence` the leader's latest status message. `pause` is set only
    while it is in effect. `at_work` lists the kind and target of each operation in progress.
    """

    leader: str | None = None
    epoch: int | None = None
    sentence: str = ""
    pause: Pause | None = None
    at_work: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class Need:
    """A set of hosts that must not fail now, and the reason."""

    hosts: frozenset[str]
    why: str


@dataclass(frozen=True, slots=True)
class Spare:
    """The cluster's tolerance of another host failure.

    `up` are the live hosts and `lost` the failed ones. `until` describes what will resolve the
    `needs`. `zones` are those whose loss would break a quorum, although any single host may fail.
    """

    up: tuple[str, ...]
    lost: tuple[str, ...] = ()
    needs: tuple[Need, ...] = ()
    zones: tuple[str, ...] = ()
    until: str = ""

    @property
    def needed(self) -> tuple[str, ...]:
        """The hosts that must not fail now."""
        return tuple(host for host in self.up if any(host in need.hosts for need in self.needs))

    @property
    def sentence(self) -> str:
        """A one-line summary for the operator."""
        needed = self.needed
        if not needed:
            return "any one may fail" + "".join(
                f"; not all of {zone} at once" for zone in self.zones
            )
        free = [host for host in self.up if host not in (*needed, *self.lost)]
        if free and not self.lost:
            head = f"any one may fail except {', '.join(needed)}"
        else:
            head = "no other may fail now" if self.lost else "none may fail"
            head += f" except {', '.join(free)}" if free else ""
        why = "; ".join(need.why for need in self.needs)
        return f"{head}: {why}" + (f" (until {self.until})" if self.until else "")

    def as_json(self) -> dict[str, Any]:
        """Return a JSON-serializable dict."""
        return {
            "any_one": not self.needed,
            "sentence": self.sentence,
            "needed": list(self.needed),
            "reasons": [need.why for need in self.needs],
            "until": self.until or None,
        }


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The status of the whole cluster. Leaders are given as node names.

    `failures` describes failed operations that wait for the operator; the cluster itself may be
    fine. `spare` is None if too little is known. `out_of_service` describes the hosts that are up,
    but that compute HA keeps from taking VMs. `broken_vms` describes the VMs that need an operator.
    """

    cluster: str
    reasons: tuple[str, ...]
    failures: tuple[str, ...]
    robot: RobotStatus
    consul_leaders: Mapping[NetworkName, str | None]
    nomad_leader: str | None
    nodes: tuple[NodeStatus, ...]
    services: tuple[ServiceStatus, ...]
    spare: Spare | None = None
    out_of_service: tuple[str, ...] = ()
    broken_vms: tuple[str, ...] = ()

    @property
    def healthy(self) -> bool:
        """True if nothing needs attention."""
        return not self.complaints

    @property
    def complaints(self) -> tuple[str, ...]:
        """Everything that needs attention."""
        return (*self.reasons, *self.out_of_service, *self.failures, *self.broken_vms)

    def as_json(self) -> dict[str, Any]:
        """Return a JSON-serializable dict."""
        return {
            "schema": SCHEMA,
            "cluster": self.cluster,
            "healthy": self.healthy,
            "reasons": list(self.complaints),
            "robot": {
                "leader": self.robot.leader,
                "epoch": self.robot.epoch,
                "sentence": self.robot.sentence,
                "paused": self.robot.pause.model_dump(mode="json") if self.robot.pause else None,
            },
            "leaders": {
                "consul": {net.value: name for net, name in self.consul_leaders.items()},
                "nomad": self.nomad_leader,
            },
            "nodes": [
                {
                    "name": node.name,
                    "zone": node.zone,
                    "networks": {net.value: state.value for net, state in node.networks.items()},
                    "server": node.server,
                    "consul_voter": node.consul_voter,
                    "nomad_voter": node.nomad_voter,
                    "nomad": node.nomad.value,
                    "version": node.version,
                }
                for node in self.nodes
            ],
            "services": [
                {"name": service.name, "desired": service.desired, "healthy": service.healthy}
                for service in self.services
            ],
            "spare": self.spare.as_json() if self.spare else None,
        }
