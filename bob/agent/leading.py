"""The server-only part of the agent: leader election and, on the leader, the robot."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from bob.agent.governance import Governance
from bob.agent.monitoring import Monitoring
from bob.agent.programs import Programs
from bob.agent.project_services import ProjectServices
from bob.agent.pruning import Pruner
from bob.clients.api import DEFAULT_TIMEOUT
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.cloud.audit import Auditor
from bob.daemon.metrics import Sample
from bob.daemon.parts import Beat, Works, paced, repeated
from bob.election import BOOT_CLOCK, Elector, SessionFile, Timing
from bob.errors import BobError
from bob.incidents.recording import Recorder
from bob.keys import CLUSTER_KEY, NODES
from bob.monitoring.silent_agents import SilentAgents
from bob.operations.duty import duties
from bob.provision import nomad_config
from bob.provision.agent_config import AgentConfig
from bob.provision.agents import LOOPBACK, NOMAD_CONFIG_DIR, NOMAD_HTTP_PORT, consul_agent
from bob.robot.leading import Robot
from bob.state.cluster_records import ClusterRecords
from bob.state.view import SERVER
from bob.storage import reporting
from bob.waiting import sleep
from bob.web.unit import WebUnit
from inventory import NetworkName

RECORDS_SECONDS = 1.0  # poll interval while this node has no record in the cluster
ELECTION_PATIENCE = 60.0  # a blocking read takes 27 s at most


class Leading:
    """The workers that run only on agents holding the robot's tokens.

    Raises `Permanent` if another agent on this node already runs them.
    """

    def __init__(self, config: AgentConfig, run_dir: Path, data_dir: Path) -> None:
        timing = Timing()
        self._node = config.node
        tokens = {net: token.get_secret_value() for net, token in config.robot.items()}
        self._networks = {net: _consul(net, token) for net, token in tokens.items()}
        self._elector = Elector(
            _consul(NetworkName.MGMT, tokens[NetworkName.MGMT], timing.timeout),
            config.node,
            SessionFile(run_dir / "session"),
            timing,
        )
        duties()  # imported now, not in the middle of a failover
        self._robot = Robot(
            config.node,
            self._networks,
            self._elector,
            self._nomad,
            Programs(data_dir / "packed"),
            BOOT_CLOCK,
        )
        mgmt = self._networks[NetworkName.MGMT]
        self._storage = reporting.Reporting(mgmt, self.leads, self._elector.commit)
        self._auditor = Auditor(mgmt, self._nomad, self.leads, self._elector.commit)
        # Use separate clients, because the robot's requests are refused unless this agent leads.
        agents = {net: _consul(net, token) for net, token in tokens.items()}
        unfenced = agents[NetworkName.MGMT]
        nomad = partial(self._nomad, unfenced)
        self._pruner = Pruner(agents, nomad)
        self._monitoring = Monitoring(
            config, unfenced, nomad, self._elector, self._robot.repairs, agents
        )
        self._governance = Governance(config.cluster, agents, nomad, self.leads)
        self._project_services = ProjectServices(unfenced, nomad, self._elector)
        self._silent_agents = SilentAgents(mgmt, self._nomad, self.leads)
        self._incidents = Recorder(self._networks, self.leads, self._elector.commit)
        self._web = WebUnit(config.node, unfenced)
        self._robot_over = threading.Event()
        self._over = threading.Event()

    def works(self) -> Works:
        """Return the workers, each of which runs in its own thread."""
        return {
            "election": self._elect,
            "robot": self._lead,
            "forgetting": self._pruner.run,
            "cloud-audit": self._auditor.run,
            **self._monitoring.works(),
            **self._governance.works(),
            **self._project_services.works(),
            **paced("silent agents", self._silent_agents.step),
            **paced("incidents", self._incidents.step),
            **paced("web console", self._web.step),
            **repeated("storage", self._storage.look, reporting.SECONDS, (Exception,)),
        }

    def join(self, seconds: float) -> None:
        """Wait up to `seconds` for this agent to resign, if it is the leader."""
        if self.leads():
            self._over.wait(seconds)

    def sentence(self) -> str:
        """Return the robot's status line: its activity if it leads, else the current leader."""
        return self._robot.sentence()

    def leads(self) -> bool:
        """Return whether this agent is the leader."""
        return self._elector.leads

    def healthy(self) -> bool:
        """Return whether the robot is healthy."""
        return self._robot.healthy()

    def samples(self) -> Iterable[Sample]:
        """Yield the metrics of the election and the robot."""
        yield Sample("bob_agent_leader", float(self.leads()))
        yield from (Sample(name, value) for name, value in self._robot.metrics().items())

    def _elect(self, stop: threading.Event, beat: Beat) -> None:
        # On shutdown, hold the lock until the robot has stopped.
        while not (stop.is_set() and self._robot_over.is_set()):
            beat(ELECTION_PATIENCE)
            if self.leads() or may_lead(self._networks[NetworkName.MGMT], self._node):
                self._elector.step()
            else:
                sleep(RECORDS_SECONDS)
        self._elector.resign()
        self._over.set()

    def _lead(self, stop: threading.Event, beat: Beat) -> None:
        try:
            self._robot.run(stop, beat)
        finally:
            self._robot_over.set()

    def _nomad(self, consul: Consul | None = None) -> Nomad:
        """Return a Nomad client with the robot's token from the records. Raises `BobError`.

        The client tries the local agent first and fails over to the other servers.
        """
        records = ClusterRecords(consul or self._networks[NetworkName.MGMT])
        token = records.secrets().nomad_management.get_secret_value()
        servers = {name for name, spec in records.nodes().items() if spec.role == SERVER}
        nodes = [node for node in records.cluster().nodes if node.name in servers]
        others = (str(node.addresses[NetworkName.MGMT]) for node in nodes)
        urls = [f"https://{host}:{NOMAD_HTTP_PORT}" for host in (LOOPBACK, *others)]
        return Nomad.any(urls, token, Path(NOMAD_CONFIG_DIR / nomad_config.CA_FILE))


def may_lead(consul: Consul, node: str) -> bool:
    """Return whether the node belongs to the cluster and so may stand for election.

    A host that was removed while it was down still has the token. Also returns True for a new
    cluster without records, and on a read error, which is left to the election.
    """
    try:
        return bool(consul.kv.get(NODES + node)) or consul.kv.get(CLUSTER_KEY) is None
    except BobError:
        return True


def _consul(network: NetworkName, token: str, timeout: float = DEFAULT_TIMEOUT) -> Consul:
    address = f"http://{LOOPBACK}:{consul_agent(network).http_port}"
    return Consul(address, token, timeout=timeout)
