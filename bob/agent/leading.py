"""Candidate and leader, on servers only: the election, and the robot of the one that leads."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from bob.agent.monitoring import Monitoring
from bob.agent.programs import Programs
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

RECORDS_SECONDS = 1.0  # between two looks at whether the cluster knows us
ELECTION_PATIENCE = 60.0  # a blocking read takes 27 s at most


class Leading:
    """What an agent with the robot's rights does besides its tasks.

    Raises `Permanent` when another agent of this node does it already.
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
        # Separate clients: what the robot sends is refused while this agent does not lead.
        agents = {net: _consul(net, token) for net, token in tokens.items()}
        unfenced = agents[NetworkName.MGMT]
        nomad = partial(self._nomad, unfenced)
        self._pruner = Pruner(agents, nomad)
        self._monitoring = Monitoring(config, unfenced, nomad, self._elector, self._robot.repairs)
        self._silent_agents = SilentAgents(mgmt, self._nomad, self.leads)
        self._incidents = Recorder(self._networks, self.leads, self._elector.commit)
        self._web = WebUnit(config.node, unfenced)
        self._robot_over = threading.Event()
        self._over = threading.Event()

    def works(self) -> Works:
        """The parts of this: they run in threads of their own."""
        return {
            "election": self._elect,
            "robot": self._lead,
            "forgetting": self._pruner.run,
            "cloud-audit": self._auditor.run,
            **self._monitoring.works(),
            **paced("silent agents", self._silent_agents.step),
            **paced("incidents", self._incidents.step),
            **paced("web console", self._web.step),
            **repeated("storage", self._storage.look, reporting.SECONDS, (Exception,)),
        }

    def join(self, seconds: float) -> None:
        """Wait until a leader has given up its lead; one that does not lead has nothing to end."""
        if self.leads():
            self._over.wait(seconds)

    def sentence(self) -> str:
        """What the robot says: as leader what it does, else who leads."""
        return self._robot.sentence()

    def leads(self) -> bool:
        """We lead now."""
        return self._elector.leads

    def healthy(self) -> bool:
        """The robot works as it should."""
        return self._robot.healthy()

    def samples(self) -> Iterable[Sample]:
        """The numbers of election and robot."""
        yield Sample("bob_agent_leader", float(self.leads()))
        yield from (Sample(name, value) for name, value in self._robot.metrics().items())

    def _elect(self, stop: threading.Event, beat: Beat) -> None:
        # At a stop the lock is kept until the robot has come to its end.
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
        """Nomad with the robot's token, which the cluster's records hold. Raises `BobError`.

        The agent of this node is asked first, the other servers when it is down.
        """
        records = ClusterRecords(consul or self._networks[NetworkName.MGMT])
        token = records.secrets().nomad_management.get_secret_value()
        servers = {name for name, spec in records.nodes().items() if spec.role == SERVER}
        nodes = [node for node in records.cluster().nodes if node.name in servers]
        others = (str(node.addresses[NetworkName.MGMT]) for node in nodes)
        urls = [f"https://{host}:{NOMAD_HTTP_PORT}" for host in (LOOPBACK, *others)]
        return Nomad.any(urls, token, Path(NOMAD_CONFIG_DIR / nomad_config.CA_FILE))


def may_lead(consul: Consul, node: str) -> bool:
    """The cluster knows the node. A host that was taken out while it was dead has kept the token.

    A cluster that is being made knows none yet; what cannot be read is left to the election.
    """
    try:
        return bool(consul.kv.get(NODES + node)) or consul.kv.get(CLUSTER_KEY) is None
    except BobError:
        return True


def _consul(network: NetworkName, token: str, timeout: float = DEFAULT_TIMEOUT) -> Consul:
    address = f"http://{LOOPBACK}:{consul_agent(network).http_port}"
    return Consul(address, token, timeout=timeout)
