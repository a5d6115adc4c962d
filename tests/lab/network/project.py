"""A project whose member has nothing but a clouds.yaml, and a look at what runs for it."""

import json
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import openstack
import pytest
import yaml

from bob.cloud.defaults import Size, ensure_size
from bob.project_services.netns import sense
from sidecars.netns.namespace import Namespace
from tests.lab import ssh_guest
from tests.lab.clouds import new_key
from tests.lab.company import QUOTA, eventually
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS as EVERYDAY
from tests.lab.everyday import run
from tests.lab.harness import LONG
from tests.lab.network.outside import BEHIND

MARKS = [*EVERYDAY[1:], pytest.mark.network_services]
SECRET = 'a key } with "quotes" # and \\n more'
SERVE = "mkdir -p /w/api; echo {0} | tee /w/index.html /w/api/x /w/health; httpd -h /w"


class Project:
    def __init__(self, cloud, name, directory, undo):
        self.cloud, self.name, self.directory, self.undo = cloud, name, directory, undo
        self.key, self.vms = new_key(directory), {}
        undo.callback(cloud.bob, "project", "rm", name, "--yes", "--accept", "data-loss")
        self.id = cloud.asked("project", "add", name, *QUOTA)["projects"][0]["id"]
        self.login = self.add_user(f"{name}-member")

    def add_user(self, name, *words):
        self.undo.callback(run, self.cloud, "user", "rm", name, "--yes")
        file = str(self.directory / f"{name}.yaml")
        self.cloud.bob("user", "add", name, "--project", self.name, "--file", file, *words)
        return file

    def openstack(self, login):
        (own,) = yaml.safe_load(Path(login).read_text())["clouds"].values()
        trust = self.cloud.environment()["OS_CACERT"]
        return openstack.connect(
            load_envvars=False, load_yaml_config=False, cacert=trust, **own["auth"]
        )

    def bob(self, *words, code=0, text="", login=None):
        """What a member's command prints; its errors if it is to fail."""
        lab = self.cloud.lab
        done = subprocess.run(
            lab.command(*map(str, words)), input=text, capture_output=True, text=True,
            timeout=2 * LONG, env={**lab.environment, "BOB_CLUSTER": login or self.login},
        )  # fmt: skip
        assert done.returncode == code, (words, done.stdout, done.stderr)
        return " ".join((done.stdout + done.stderr).split()) if code else done.stdout

    def asked(self, *words):
        return json.loads(self.bob(*words, "-o", "json"))

    def lb(self, *words):
        return self.asked("lb", *words)["balancers"][0]

    def launch(self, name, *words):
        """A VM that serves its name on port 80, which is not open to the outside."""
        ssh_guest.add(self.cloud, self.directory)
        api = self.cloud.openstack()
        api.image.update_image(api.image.find_image(ssh_guest.NAME), visibility="public")
        ensure_size(api, Size(1, 192, 1))
        (vm,) = self.asked("launch", name, "--key", self.key, *ssh_guest.SIZE, *words)["machines"]
        (port,) = api.network.ports(device_id=vm["id"])
        self.vms[name] = vm | {"inside": port.fixed_ips[0]["ip_address"]}
        self.ssh(name, SERVE.format(name))

    def ssh(self, name, command):
        return self.bob("vm", "ssh", name, "--", command).strip()

    @contextmanager
    def balancer(self, name, *words):
        made = self.lb("add", name, *words)
        try:
            yield made
        finally:
            self.bob("lb", "rm", name, "--yes")

    def connect(self, office):
        """Connect a site by IPsec, and return its strongSwan."""
        peer = "--peer", office.address, "--peer-id", "office.example.org", "--subnets", BEHIND
        self.bob("vpn", "connect", "office", *peer, text=SECRET)
        return office.strongswan(self.asked("vpn", "ls")["sites"][0], SECRET)

    @property
    def router(self):
        return next(self.cloud.openstack().network.routers(project_id=self.id)).id


@contextmanager
def founded(cloud, name, directory):
    with ExitStack() as undo:
        yield (made := Project(cloud, name, directory, undo))
    neutron = cloud.openstack().network
    for kind in (neutron.firewall_rules, neutron.vpn_services, neutron.networks):
        assert not [each for each in kind() if each.project_id == made.id]


def pair(cloud, prefix, without=""):
    """Wait for a group's master and its standby, and return each as (host, namespace)."""

    def both():
        status = sense.status(consul(cloud.lab))
        for name in (each for each in status.placements if each.startswith(prefix)):
            ports = {each.host: each.port for each in status.placements[name].replicas}
            hosts = {each.role: host for host, each in status.of(name).items() if host != without}
            if hosts.keys() == {"master", "backup"} and len(status.of(name)) == 2:
                return [
                    (hosts[e], Namespace.of(ports[hosts[e]]).name) for e in ("master", "backup")
                ]
        return None

    return eventually(both, f"a master and a standby of {prefix}")


def spare_host(cloud, among):
    """Of these hosts, the one that runs the least of a reduced cloud's control plane."""
    weights = {"rabbitmq": 9, "keystone": 3, "neutron": 3, "nova": 2, "placement": 1, "cinder": 1}
    nodes = {name: {each.node for each in cloud.instances(name)} for name in weights}
    return min(among, key=lambda host: sum(weights[e] for e in weights if host in nodes[e]))


def make_master(cloud, prefix, host):
    """Fail a group over to a host, if that has its standby."""
    (master, namespace), (standby, _) = pair(cloud, prefix)
    if standby == host:
        cloud.lab.on(master, f"systemctl stop bob-{namespace}-vrrp")
        eventually(lambda: pair(cloud, prefix)[0][0] == host, f"{host} as master")


def router_host(cloud, router):
    read = f"cat /var/lib/neutron/ha_confs/{router}/state"

    def one():
        names = (each.name for each in cloud.lab.sandbox.nodes)
        found = [each for each in names if cloud.lab.on(each, read).strip() == "primary"]
        return len(found) == 1 and found[0]

    return eventually(one, "one active router")


def move_router(cloud, router, host):
    """Fail a router over to a host, by taking the others' VRRP links down for a while."""
    link = f"ip netns exec qrouter-{router} sh -c 'cd /sys/class/net; ip link set ha-* %s'"
    others = [each.name for each in cloud.lab.sandbox.nodes if each.name != host]
    if router_host(cloud, router) != host:
        with ExitStack() as undo:
            for each in others:
                cloud.lab.on(each, link % "down")
                undo.callback(cloud.lab.on, each, link % "up")
            eventually(lambda: router_host(cloud, router) == host, f"the router on {host}")


@contextmanager
def apis_down(cloud, hosts, tasks="keystone|neutron|octavia|provider|nova"):
    """Freeze OpenStack's APIs on these hosts."""
    script = f"docker ps -qf 'name=^({tasks})-' | xargs -r docker %s"
    with ExitStack() as undo:
        for each in hosts:
            cloud.lab.on(each, script % "pause")
            undo.callback(cloud.lab.on, each, script % "unpause", check=False)
        yield


def doctor(cloud):
    found = json.loads(run(cloud, "doctor", "-o", "json").stdout)["findings"]
    return "\n".join(f"{each['level']}: {each['subject']}: {each['what']}" for each in found)
