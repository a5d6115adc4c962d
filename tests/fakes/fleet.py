"""A simulated cloud of any size, as what-if and the web console read it."""

import random
import socket
import ssl
import string
import threading
import time
import uuid
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from ipaddress import IPv4Address

from bob.actions.staging import Upload
from bob.actions.users import Role, User
from bob.backups import records
from bob.backups.catalog import Backup
from bob.census import vms
from bob.census.hosts import Hosts
from bob.clients.api import AutopilotHealth, AutopilotServer, Quorum, RaftConfiguration, RaftPeer
from bob.clients.consul import Member, MemberStatus
from bob.clients.nomad import Allocation, JobState, Node
from bob.clients.nomad.state import Reservations
from bob.cloud.failover import Load
from bob.daemon import codec
from bob.errors import Temporary
from bob.keys import ACTIVE, COMPUTE_HOSTS, DUE_UPLOADS, HA_LEASES
from bob.operations.record import new_id
from bob.provision.certificates import LeafRequest, issue
from bob.state.cluster_records import ClusterRecords
from bob.state.node_context import NodeContext
from bob.state.operator_context import Context, Tokens
from bob.state.status import decide, snapshot
from bob.state.view import ClusterView, ComputeHost, NodeSpec
from bob.storage.record import Host, Osd, Storage
from bob.web import app
from bob.web.sessions import NotLoggedIn, Seal, Session
from bob.web.site import Cloud, Health, Site
from bob.whatif.facts import Facts, read_healing
from computeha.model import Isolation, Lease, Own, Phase, Times, ending
from healthcheck.doctor.decide import Diagnosis
from inventory import Cluster, NetworkName
from tests.contract.certificates import ca
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock

SERVERS = "n1", "n2", "n3"
PROJECTS = {"a" * 32: "alpha", "b" * 32: "beta"}
DOMAIN = {"id": "d" * 32, "name": "Sales", "tags": []}  # that of alpha
DOMAINS = dict(zip(PROJECTS, (DOMAIN["id"], "default"), strict=True))
TOKENS = Tokens("operator", "requests", "nomad", {"mgmt": "management"})


def view_of(hosts, compute_ha):
    nets = {name.value: f"10.{60 + n}.0.0" for n, name in enumerate(NetworkName)}
    nodes = [
        {
            "name": f"n{n}", "zone": f"z{n % 3}", "roles": ["compute"],
            "addresses": {name: str(IPv4Address(net) + n) for name, net in nets.items()},
        }
        for n in range(1, hosts + 1)
    ]  # fmt: skip
    networks = {name: {"cidr": f"{net}/16"} for name, net in nets.items()}
    cluster = Cluster.model_validate(
        {"cluster": "fleet", "networks": networks, "nodes": nodes, "compute_ha": compute_ha}
    )
    zones = {each.name: each.zone for each in cluster.nodes}
    healthy = (
        AutopilotServer(n, n, True, True, n == "n1", "2020-01-01T00:00:00Z") for n in SERVERS
    )
    peers = RaftConfiguration(tuple(RaftPeer(n, n, n, True, n == "n1") for n in SERVERS))
    raft = Quorum(peers, AutopilotHealth(True, 1, tuple(healthy)))
    members = {n: Member(n, "", MemberStatus.ALIVE, n in SERVERS) for n in zones}
    places = {"mariadb": SERVERS, "nova": SERVERS[:2], "haproxy": SERVERS[1:], "compute": zones}
    running = {
        job: tuple(Allocation(job + n, "g", n, "running", True, 1) for n in its)
        for job, its in places.items()
    }
    services = {job: {"count": len(its), "definition": "d"} for job, its in places.items()}
    services["mariadb"]["nodes"] = SERVERS
    disks = [
        {"id": i, "node": n, "up": True, "taken": True, "size": 2**42, "used": 2**40}
        for i, n in enumerate([*zones] * 4)
    ]
    ceph = {"at": 1.0, "mons": SERVERS, "quorum": SERVERS, "disks": disks, "free": hosts * 2**41}
    specs = {n: NodeSpec(role="server" if n in SERVERS else "client", zone=zones[n]) for n in zones}
    jobs = {j: JobState(j, "default", j, "service", False, len(a), a) for j, a in running.items()}
    return ClusterView(
        time.time(), cluster, specs,
        dict.fromkeys(NetworkName, members), dict.fromkeys(NetworkName, raft), raft,
        {n: Node(n, n, "", "ready", True, False) for n in zones},
        jobs=jobs,
        services=services, storage={"report": ceph}, compute=dict.fromkeys(zones, ComputeHost()),
    )  # fmt: skip


def storage_of(hosts):
    chance, osds = random.Random(1), {}
    for number in range(hosts * 12):
        serial = "".join(chance.choices(string.ascii_uppercase + string.digits, k=14))
        disk = f"/dev/disk/by-id/nvme-SAMSUNG_MZQL23T8HCLS-00A07_{serial}"
        osds[str(uuid.UUID(int=chance.getrandbits(128)))] = Osd(
            node=f"n{number // 12 + 1}", disk=disk, inventory_name=disk, size=3840755982336,
            id=number, identity=f"eui.{chance.getrandbits(128):032x}",
        )  # fmt: skip
    return Storage(founded=True, osds=osds, hosts={osd.node: Host() for osd in osds.values()})


def with_disks(cluster, storage):
    disks = {n.name: [o.disk for o in storage.disks_of(n.name).values()] for n in cluster.nodes}
    nodes = tuple(n.model_copy(update={"disks": tuple(disks[n.name])}) for n in cluster.nodes)
    return cluster.model_copy(update={"nodes": nodes})


def server(number, host):
    return {
        "id": str(uuid.UUID(int=number + 1)), "name": f"vm{number}", "status": "ACTIVE",
        "tenant_id": [*PROJECTS][number % 2], "OS-EXT-SRV-ATTR:host": host, "locked": False,
        "OS-EXT-STS:vm_state": "active", "OS-EXT-STS:task_state": None, "image": {"id": "i"},
        "flavor": {"vcpus": 2, "ram": 4096, "disk": 20, "ephemeral": 0}, "metadata": {},
        "addresses": {"lan": [{"addr": str(IPv4Address("10.0.0.1") + number), "version": 4}]},
    }  # fmt: skip


class OpenStack:
    """Nova, Placement and Keystone at once. `changed` are the VMs that `changes-since` finds."""

    def __init__(self, hosts, count, memory):
        self.servers = [server(n, hosts[n % len(hosts)]) for n in range(count)]
        self.offers = {host: {"MEMORY_MB": memory, "VCPU": 256} for host in hosts}
        self.changed, self.removed, self.down, self.calls = [], set(), False, Counter()

    def _called(self, what):
        self.calls[what] += 1
        if self.down:
            raise Temporary("GET https://internal.example/nova: 503")

    def ask(self, service, method, path, body=None, *, query=None, accept=()):
        self._called(path)
        if path.endswith("/remote-consoles"):
            return {"remote_console": {"url": "https://127.0.0.1:1/?path=token"}}
        if path.startswith("/domains/"):
            return {"domain": DOMAIN}
        if path != "/servers/detail":
            raise Temporary(f"{path} is not simulated")
        if "changes-since" in query:
            return {"servers": self.changed}
        first = uuid.UUID(query["marker"]).int if "marker" in query else 0
        page = self.servers[first : first + query["limit"]]
        return {"servers": page, "servers_links": [{"rel": "next"}]}

    def listed(self, service, path, key, **query):
        self._called(path)
        projects = [{"id": i, "name": n, "domain_id": DOMAINS[i]} for i, n in PROJECTS.items()]
        admin = {"id": "admin", "name": "admin", "domain_id": "default"}
        if "name" in query:
            return [admin] * (query["name"] == "admin")
        return {"projects": projects, "domains": [DOMAIN], "users": [admin]}.get(key, [])

    def find(self, service, path):
        """Each project has the image image-of-PROJECT."""
        owners = (ident for ident, name in PROJECTS.items() if path == f"/images/image-of-{name}")
        return next(({"name": "own", "owner": each} for each in owners), None)

    def capacities(self):
        self._called("capacities")
        return self.offers

    def renew(self, user):
        return Session.new(user)

    def switch(self, *_):
        raise NotLoggedIn("you are not a member of it")

    def log_in(self, name, password, project, factor):
        """A user is named PROJECT, or like PROJECT.ROLE.auditor. The password is PROJECT."""
        self._called("log in")
        own, role, *_ = *name.split("."), "member"
        for ident in (ident for ident, its in PROJECTS.items() if own == password == its):
            ids = f"token-of-{name}", f"id-of-{name}", DOMAINS[ident]
            return Session.new(User(name, Role(role), ident, *ids, name.endswith("auditor")))
        raise NotLoggedIn("the user name or the password is wrong")

    def confirms(self, user):
        self._called("confirm")
        return user.name not in self.removed


class Fleet(Site):
    def __init__(self, hosts=4, count=8, memory=2**18, lease=(), **compute_ha):
        self.seen = view_of(hosts, compute_ha)
        known = vars(Context.of(self.seen.cluster, SERVERS))
        nowhere = {NetworkName.MGMT: IPv4Address("127.60.0.1")}  # pages link to the other servers
        known["nodes"] = tuple(replace(each, addresses=nowhere) for each in known["nodes"])
        super().__init__(NodeContext(**known, credentials=TOKENS), "n1")
        self.consul = FakeConsul(ConsulState(SimClock()))
        self.consul.catalog.service = lambda _: ()
        self.openstack = OpenStack([*self.seen.specs], count, memory)
        for number, host in enumerate(self.seen.specs):
            own = tuple(ending(each["id"]) for each in self.openstack.servers[number::hosts])
            links = {each.value: Own.WELL for each in NetworkName}
            made = Lease(
                host, "boot", 1, Phase.OPEN, 0, Times(), True, Isolation.FENCE, links, own,
                ceph_vms=own, ceph_addresses=(f"address-of-{host}",), uplink="mgmt",
            )  # fmt: skip
            self.consul.kv.put(HA_LEASES + host, codec.dump(replace(made, **dict(lease))))
            self.consul.kv.put(COMPUTE_HOSTS + host, '{"storage": true}')

    def facts(self, groups=()):
        offers = {h: Load(*units.values()) for h, units in self.openstack.offers.items()}
        hosts = Hosts(offers, {vm: group for group in groups for vm in group["members"]})
        known = vms.Tracker().read(self.openstack)
        return Facts(self.seen, read_healing(self.consul, 0), known, hosts)

    def gossip(self):
        return id(self.seen)

    def view(self):
        held = {e.key.removeprefix(ACTIVE): e.value.decode() for e in self.consul.kv.list(ACTIVE)}
        return replace(self.seen, held=held)

    def health(self):
        seen, raft = self.seen, self.seen.nomad
        consul = {
            network: {"n1": snapshot.ConsulView((*members.values(),), raft.raft, raft.health)}
            for network, members in seen.members.items()
        }
        nomad = snapshot.NomadView(raft.raft, (*seen.nodes.values(),), (*seen.jobs.values(),))
        found = snapshot.Snapshot(consul, {"n1": nomad}, snapshot.RobotView("n1"), seen.now)
        return Health(decide.decide(self.context, found), Diagnosis("fleet", (), {}))

    def cloud(self):
        return Cloud(*[self.openstack] * 3)

    def reservations(self):
        return Reservations({}, {})

    def database(self):
        return None

    def consoles(self):
        return []


def link(role=Role.ADMIN, seconds=600):
    return Seal(TOKENS).code(Session.new(User("operator", role), seconds))


@contextmanager
def serving(site, directory):
    """The real server on the loopback; its URL and its CA file."""
    request = LeafRequest(("localhost",), (IPv4Address("127.0.0.1"),))
    (directory / "web.pem").write_text(issue(ca("public"), request, datetime.now(UTC)).bundle())
    (directory / "ca.pem").write_bytes(ca("public").certificate)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "web.pem")
    with socket.socket(proto=socket.IPPROTO_TCP) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        running = app.server(site, tls)
        thread = threading.Thread(target=running.run, args=([listener],), daemon=True)
        thread.start()
        try:
            yield f"https://127.0.0.1:{listener.getsockname()[1]}", str(directory / "ca.pem")
        finally:
            running.should_exit = running.force_exit = True
            thread.join(30)


def furnish(fleet, member, number):
    """Give the project of the VM `number` one object of each kind, and return their ids."""
    vm, cluster = fleet.openstack.servers[number], ClusterRecords(fleet.consul)
    name = PROJECTS[project := vm["tenant_id"]]
    backup = Backup(id=new_id(), kind="vm", subject=vm["id"], name=vm["name"], project=project)
    records.update(cluster, "nas", url="/nas")
    records.publish(cluster, "nas", vm["id"], [backup])
    fleet.seen.routines[records.scope("nas")] = {"url": "/nas"}
    upload = Upload(f"upload-of-{name}", "a.iso", 1, project, time.time(), True)
    fleet.consul.kv.put(DUE_UPLOADS + upload.id, codec.dump(upload))
    request = member.act("request-quota", cores=9)["request"]
    ids = {"vm": vm["id"], "project": project, "task": request, "ticket": request, "target": "nas"}
    return ids | {"backup": backup.id, "upload": upload.id, "image": f"image-of-{name}"}
