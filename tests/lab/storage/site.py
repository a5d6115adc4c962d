"""Helpers for the tests and the benchmark of the storage services."""

import json
import os
import subprocess
from contextlib import ExitStack, contextmanager
from itertools import pairwise

import boto3
import pytest
from botocore.config import Config

from tests.lab.clouds import said
from tests.lab.company import eventually
from tests.lab.everyday import MARKS as EVERYDAY
from tests.lab.everyday import forget_failures, shown
from tests.lab.harness import LONG
from tests.lab.network import project

MARKS = [*EVERYDAY[1:], pytest.mark.storage_services]
DAEMONS = ("mgr", "mds")
# Appends through one open file, so that its state has to survive. A copy stays in memory.
WRITER = """rm -f /stop /ended /copy /times
(while [ ! -e /stop ]; do
  head -c 4096 /dev/urandom | tee -a /copy | dd conv=fsync 2>/dev/null || echo failed >>/times
  cut -d' ' -f1 /proc/uptime >>/times; sleep 0.5
done >/data/{0}; touch /ended) </dev/null >/dev/null 2>&1 &"""


@contextmanager
def founded(cloud, name, directory):
    with ExitStack() as undo:
        yield project.Project(cloud, name, directory, undo)


def s3(settings, **config):
    """A client of the current boto3."""
    checksums = settings.get("AWS_REQUEST_CHECKSUM_CALCULATION")
    return boto3.client(
        "s3",
        endpoint_url=settings["AWS_ENDPOINT_URL"],
        region_name=settings["AWS_DEFAULT_REGION"],
        aws_access_key_id=settings["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=settings["AWS_SECRET_ACCESS_KEY"],
        verify=settings["AWS_CA_BUNDLE"],
        config=Config(**{"proxies": {}, "request_checksum_calculation": checksums, **config}),
    )


def client(settings, directory, script):
    """Run S3 clients as docs/s3.md does, with nothing but the printed settings."""
    own = {"PATH": os.defpath, "HOME": str(directory), "AWS_EC2_METADATA_DISABLED": "true"}
    done = subprocess.run(
        ["sh", "-ec", script],
        cwd=directory,
        env=own | settings,
        capture_output=True,
        text=True,
        timeout=2 * LONG,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def mounting(share, place="/data"):
    """BusyBox has no mount.nfs4, which would add the address. NFS knows a client by its name."""
    address = share["export"].partition(":")[0]
    return (
        f"hostname $(cat /w/index.html); mkdir -p {place}; "
        f"mount -t nfs4 -o vers=4.1,addr={address} {share['export']} {place}"
    )


def await_finding(cloud, text):
    """Return all of doctor's warnings, once one has this text."""
    found = eventually(lambda: text in (said := project.doctor(cloud)) and said, text)
    return [each for each in found.splitlines() if each.startswith(("warning", "critical"))]


def await_no_finding(cloud, text):
    eventually(lambda: text not in project.doctor(cloud), f"the end of: {text}")


def is_active(cloud, daemon, host):
    """Whether a host has the active "mds" or "mgr"."""
    ask = {"mds": "fs dump 2>/dev/null | grep up:active", "mgr": "mgr dump | grep active_addr"}
    address = cloud.lab.sandbox.node(host).addresses["mgmt"]
    return f"{address}:" in cloud.lab.on(host, f"ceph {ask[daemon]} || :")


def set_active(cloud, daemon, host, wanted):
    """Fail a daemon over, to or from a host."""
    if is_active(cloud, daemon, host) != wanted:
        cloud.lab.on(host, {"mds": "ceph mds fail shares:0", "mgr": "ceph mgr fail"}[daemon])
        eventually(lambda: is_active(cloud, daemon, host) == wanted, f"the {daemon}'s failover")
        standby = {"mds": "mds stat | grep up:active.*standby", "mgr": "status | grep standbys:"}
        eventually(lambda: cloud.lab.on(host, f"ceph {standby[daemon]} || :").strip(), "a standby")


def share_failover(cloud, studio, daemon):
    """Cut the power of the gateway's host while all VMs write to /data.

    That host has Ceph's active `daemon` too, if it can. Returns the pauses and the lost daemons.
    """
    hosts = dict(project.pair(cloud, "nfs-"))
    able = [each for each in hosts if cloud.lab.on(each, f"pgrep -x ceph-{daemon} || :").strip()]
    victim = project.spare_host(cloud, able or hosts)
    if able:
        set_active(cloud, daemon, victim, wanted=True)
    if daemon == "mgr":  # a new MDS would drop the dead manager's session
        set_active(cloud, "mds", victim, wanted=False)
    for name in studio.vms:
        if shown(cloud, name)["host"] == victim:
            cloud.bob("vm", "move", name)
    project.make_master(cloud, "nfs-", victim)
    forget_failures(cloud, victim)
    for name in studio.vms:
        studio.ssh(name, f"touch /data/{name}; {WRITER.format(name)}")
    lost = [each for each in DAEMONS if is_active(cloud, each, victim)]
    for each in json.loads(cloud.lab.on(victim, "ceph fs subvolume ls shares")):
        cloud.lab.on(victim, f"ceph fs subvolume info shares {each['name']}")  # takes caps
    stop = "touch /data/$$; touch /stop; until [ -e /ended ]; do sleep 1; done; cat /times"

    def stopped(vm):  # not by `bob vm ssh`: that host may have the only Nova or Neutron
        return eventually(lambda: said(vm, studio.key, stop, user="root"), "the end of the writes")

    with cloud.without(victim):
        times = [[*map(float, stopped(vm).split())] for vm in studio.vms.values()]
    return [round(max(b - a for a, b in pairwise(each)), 1) for each in times], lost
