"""What the tests of the everyday commands share."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from bob.keys import HA_HISTORY, HA_HOSTS
from tests.lab import tiny_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.end_state import consul
from tests.lab.harness import LONG, await_true

MARKS = [
    pytest.mark.vms, pytest.mark.alone, pytest.mark.full, pytest.mark.timeout(3 * BUILD_SECONDS),
]  # fmt: skip
TINY = ("--image", "tiny", "--memory", "128MB", "--disk", "1", "--no-wait")
# Ceph's clients on this host get nowhere, while its daemons, which run as ceph, work.
BLACK_HOLE = """nft -f - <<END
table inet black_hole {
  chain out {
    type filter hook output priority 0
    meta skuid != ceph tcp dport 6800-7300 meta length > 1000 drop
  }
}
END"""
NO_BLACK_HOLE = "nft delete table inet black_hole"


def tiny(cloud: Cloud, key: str, *words: str) -> list[dict]:
    tiny_guest.image(cloud.openstack())
    return cloud.asked("launch", "--key", key, *TINY, *words)["machines"]


def request_migration(nova, vm, target):
    """Ask Nova for a live migration, and return the request's id."""
    action = {"os-migrateLive": {"host": target, "block_migration": "auto"}}
    url = f"/servers/{vm}/action"
    response = nova.post(url, json=action, microversion="2.68", raise_exc=True)
    return response.headers["x-openstack-request-id"]


@contextmanager
def frozen(cloud, host, then="CONT", unit="nova-compute"):
    """Freeze a host's nova-compute, which still counts as up, or another unit."""
    cloud.lab.on(host, f"systemctl kill --signal=STOP {unit}")
    try:
        yield
    finally:
        cloud.lab.on(host, f"systemctl kill --signal={then} {unit}")


@contextmanager
def removing_new_vms(cloud: Cloud):
    """Delete the VMs that were created meanwhile, also after a failure."""

    def listed():
        return {each["id"] for each in cloud.asked("vm", "ls")["machines"]}

    before = listed()
    try:
        yield
    finally:
        if new := listed() - before:
            cloud.bob("vm", "rm", *new, "--yes")


def forget_failures(cloud: Cloud, host: str) -> None:
    """A host that has failed three times within an hour stays fenced, also on a reused cloud."""
    kv = consul(cloud.lab).kv

    def forgotten() -> bool:
        if not (entry := kv.get(HA_HOSTS + host)):
            return True
        return kv.put(entry.key, json.dumps(entry.json() | {"fences": []}), cas=entry.modify_index)

    await_true(forgotten, what=f"a clean record of {host}", deadline=LONG)


def shown(cloud: Cloud, name: str) -> dict:
    return cloud.asked("vm", "show", name)["machines"][0]


def run(cloud: Cloud, *words: str, text: str = "") -> subprocess.CompletedProcess:
    """For a command that reads its standard input, takes `--`, or may fail."""
    environment = {**cloud.lab.environment, "BOB_CLUSTER": cloud.lab.sandbox.name}
    return subprocess.run(
        cloud.lab.command(*words), input=text, env=environment, capture_output=True, text=True,
        timeout=3 * LONG,
    )  # fmt: skip


def inside(cloud: Cloud, name: str, command: str, *options: str) -> list[str]:
    """The words that it prints, once the guest has booted."""

    def printed():
        done = run(cloud, "vm", "ssh", name, *options, "--", command)
        assert done.returncode in (0, 255), done.stderr
        return done if done.returncode == 0 else None

    return await_true(printed, what=command, deadline=2 * LONG, interval=3).stdout.split()


def kill_qemu(vm_id: str) -> str:
    """The command that kills a VM's process on its host, as the OOM killer would."""
    return f'kill -9 "$(cat /run/libvirt/qemu/"$(virsh domname {vm_id})".pid)"'


def await_console(cloud: Cloud, vm: dict, text: str) -> str:
    """The console's output from that text on."""
    nova = cloud.openstack().compute

    def printed():
        return "".join(nova.get_server_console_output(vm["id"])["output"].partition(text)[1:])

    return await_true(printed, what=text, deadline=LONG, interval=3)


def rbd_images(cloud: Cloud) -> set[str]:
    script = "for pool in vms volumes images; do rbd ls $pool; rbd trash ls $pool; done"
    return set(cloud.lab.on("n1", script).splitlines())


def fencings(cloud: Cloud) -> list[str]:
    return [e.key for e in consul(cloud.lab).kv.list(HA_HISTORY) if e.json()["stage"] == "fencing"]
