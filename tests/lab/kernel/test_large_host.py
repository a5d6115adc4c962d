"""Nomad's tasks on cgroup v2 with AppArmor, huge pages and 32 CPUs. The steps build on each other.

Most CPUs come online late, because emulating them is slow.
"""

import json
import re

import pytest

from bob import toolchain
from bob.images.kolla import start
from bob.provision import nomad_config
from bob.provision.rendering import render
from bob.services.catalogue import Settings, own_catalogue
from bob.services.jobs import job_text
from bob.services.sizing import HostSize, defaults_for
from bob.services.specs import ServiceSpec
from inventory import Node
from tests.lab.harness import LONG, await_true
from tests.lab.kernel.server import new_server

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
# Undoes what the system has for container hosts. The image takes /usr from its host.
DOCKER = """
resize2fs /dev/vda; rm -f /etc/docker/daemon.json /etc/resolv.conf; touch /etc/resolv.conf
systemctl unmask docker.service docker.socket containerd.service; systemctl start docker
ln -s /bin/true /usr/local/bin/kolla_set_configs; echo sleep 9001 >/run_command
tar -cC / bin lib lib64 run_command | docker import - host:1
"""
TASKS = {
    "raw_exec": {"command": "sleep", "args": ["9000"]},
    "docker": {
        "image": "host:1",
        "network_mode": "host",
        "volumes": ["/usr:/usr:ro"],
        "entrypoint": ["python3", "/usr/local/bin/kolla_start"],
    },
}
API = "curl -sSf http://127.0.0.1:4646/v1"
MIB = 2**20


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    with new_server(tmp_path_factory.mktemp("host")) as made:
        made.boot("-smp", "32", "-m", "4G", kernel="maxcpus=1")
        yield made


def await_output(host, script):
    return await_true(
        lambda: host.attempt(script).stdout.strip(), what=script, deadline=2 * LONG, interval=10
    )


def test_tasks_are_confined_and_a_reset_ends_them(host):
    node = Node.model_validate({"name": "big", "addresses": {"mgmt": "10.0.2.15"}})
    config = {"client": nomad_config._client(node, None), "plugin": nomad_config._plugins()}
    host.run("sh -es", DOCKER)
    host.send(start.__file__, "/usr/local/bin/kolla_start")
    host.send(toolchain.ensure_for_sandbox(["nomad"]).nomad.path, "nomad")
    host.run(
        "cat >nomad.json; chmod +x nomad; systemd-run -u nomad -p KillMode=process "
        "/root/nomad agent -dev -log-level=info -config=/root/nomad.json",
        json.dumps(config | {"disable_update_check": True}),
    )
    await_output(host, f"{API}/nodes | grep -o ready")
    tasks = [
        {"Name": driver, "Driver": driver, "Config": given, "Resources": {"MemoryMB": 64}}
        for driver, given in TASKS.items()
    ]
    job = {"ID": "both", "TaskGroups": [{"Name": "both", "Tasks": tasks}]}
    host.run(f"{API}/jobs -d @-", json.dumps({"Job": job}))
    plain, contained = (await_output(host, f"pgrep -fx '.*sleep {n}'") for n in (9000, 9001))
    for pid, group in ((plain, "/nomad.slice/"), (contained, "/system.slice/docker-")):
        place = host.run(f"cut -d: -f3 /proc/{pid}/cgroup")
        assert place.startswith(group)
        assert host.run(f"cat /sys/fs/cgroup{place}/memory.max") == str(64 * MIB)
    assert host.run(f"cat /proc/{contained}/attr/current") == "docker-default (enforce)"
    limit = host.run(f"prlimit --pid {contained} --nofile --noheadings -o HARD")
    assert int(limit) <= start.MAX_OPEN_FILES
    assert host.apparmor_denials() == []
    host.run("sh -s", render("end-tasks.sh.j2"))
    host.run(f"! test -e /proc/{plain}/exe && systemctl stop docker.socket docker containerd")


def test_the_database_proxy_stays_within_its_reservation_on_32_cpus(host):
    catalogue = own_catalogue()
    defaults = defaults_for(catalogue.service("mariadb"), HostSize(32, 64_000))
    spec = ServiceSpec(count=1, image="a:1", release="epoxy", defaults=defaults)
    job = job_text(catalogue, "mariadb", spec, Settings()).replace("\\n", "\n")
    config, reserved = re.search(
        r"(global\n.*?listen mysql\n).*? memory = (\d+)", job, re.DOTALL
    ).groups()
    host.run("chcpu --enable 1-31 && grep -F [always] /sys/kernel/mm/transparent_hugepage/enabled")

    def peak(unit, text):
        used = host.run(
            f"cat >/run/{unit} && haproxy -cq -f /run/{unit} && systemd-run -u {unit} "
            f"-p Type=notify haproxy -Ws -f /run/{unit} && sleep 10 && "
            f"cat /sys/fs/cgroup/system.slice/{unit}.service/memory.peak && systemctl stop {unit}",
            f"{text} bind 127.0.0.1:3306\n",
        )
        return int(used) // MIB

    ours, default = peak("ours", config), peak("stock", re.sub(r"nbthread \d+", "", config))
    print(f"{ours} MiB, {default} MiB without nbthread, {reserved} MiB reserved")
    assert ours < int(reserved) < default
