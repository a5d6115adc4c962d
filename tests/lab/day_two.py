"""What the tests of backups, updates and shutdown share."""

from __future__ import annotations

import shutil
from contextlib import contextmanager

import yaml

import bob.sandbox
from bob.clients.consul.kv import leader_of
from bob.keys import LEADER_KEY
from bob.operations.record import ConsulStore
from tests import sftp
from tests.bastion import make_key
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.end_state import consul
from tests.lab.harness import LONG, await_true

CLOUD_IMAGES = (
    "cinder", "compute", "glance", "keystone", "mariadb", "neutron", "nova", "placement",
    "rabbitmq",
)  # fmt: skip


@contextmanager
def outside(lab, directory, *flags):
    """The URL and options of an SFTP target that outlives the sandbox."""
    login = directory / "login"
    with sftp.serving(
        lab.sandbox.layout.machine_address, login if login.exists() else make_key(login), *flags
    ) as url:
        yield f"{url}{directory}/repository", f"--sftp-key={login}", f"--key-file={directory}/key"


@contextmanager
def backup_target(cloud, directory):
    """Give the cloud the target `nas`, and remove it also after a failure."""
    with outside(cloud.lab, directory) as words:
        cloud.bob("backups", "target", "add", "nas", *words)
        try:
            yield
        finally:
            cloud.bob("backups", "target", "rm", "nas", "--yes")


def lose_everything(lab):
    """New bare hosts with the same addresses, and a workstation that knows nothing."""
    old = lab.sandbox
    bob.sandbox.down(old.name)
    shutil.rmtree(lab.folder, ignore_errors=True)
    assert bob.sandbox.up(old.name, len(old.nodes), equipment=old.equipment).layout == old.layout


def init_one_host(cloud, file, *, ceph=True):
    """A cluster of the sandbox's first host, as `bob init` proposes it."""
    sandbox = cloud.lab.sandbox
    first = f"root@{sandbox.node('n1').addresses['mgmt']}"
    login = ("--key", str(sandbox.layout.ssh_key), "--file", str(file))
    cloud.lab.bob("init", first, *login, "--cluster", sandbox.name, "--yes")
    if not ceph:
        inventory = yaml.safe_load(file.read_text())
        inventory["nodes"][0]["disks"] = []
        file.write_text(yaml.safe_dump(inventory))
        cloud.lab.patiently("apply", "-f", str(file), "--yes")


def one_host_cloud(cloud, file, *, ceph=True):
    cloud.lab.bob("images", "build", *CLOUD_IMAGES, seconds=BUILD_SECONDS)
    cloud.lab.bob("images", "push", *CLOUD_IMAGES, "--sandbox", cloud.lab.sandbox.name)
    init_one_host(cloud, file, ceph=ceph)
    cloud.bob("deploy", "cloud", "--reduced", "--yes", seconds=2 * BUILD_SECONDS)
    return cloud


def install_kernel(lab, host):
    """libguestfs boots the host's kernel, and emulated hosts have none."""
    kernel = "INITRD=No apt-get install -qy --no-install-recommends linux-image-cloud-amd64"
    lab.on(host, f"apt-get update -q && {kernel}")


def hosts(lab):
    return [node.name for node in lab.sandbox.nodes]


def boots(lab):
    return {lab.on(host, "cat /proc/sys/kernel/random/boot_id") for host in hosts(lab)}


def leader(lab):
    return await_true(
        lambda: leader_of(consul(lab).kv.get(LEADER_KEY)), what="a leader", deadline=LONG
    )


def await_said(lab, text):
    """The id of the operation that says it."""
    store = ConsulStore(consul(lab))
    return await_true(
        lambda: [each.id for each in store.unfinished() if text in each.said],
        what=text, deadline=LONG, interval=0.3,
    )[0]  # fmt: skip


def await_idle(lab):
    client = consul(lab)
    client.http.patience = LONG  # as a command: after a boot, the leader first replays its log
    store = ConsulStore(client)
    await_true(lambda: not store.unfinished(), what="no operation", deadline=3 * LONG, interval=1)


def await_off(lab, *only):
    await_true(
        lambda: not any(lab.sandbox.bmc(host).is_on() for host in only or hosts(lab)),
        what="all hosts off", deadline=LONG, interval=1,
    )  # fmt: skip


def await_finding(lab, text):
    def found():
        return [e for e in consul(lab).kv.list("health/reports/") if text.encode() in e.value]

    await_true(found, what=text, deadline=LONG, interval=1)
    assert text in lab.bob("doctor", "-o", "json", code=9).stdout
