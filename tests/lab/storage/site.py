"""Helpers for the tests and the benchmark of the storage services."""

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


def share_failover(cloud, studio):
    """Cut the power of the gateway's host while all VMs write to /data; return the pauses."""
    victim = project.spare_host(cloud, dict(project.pair(cloud, "nfs-")))
    for name in studio.vms:
        if shown(cloud, name)["host"] == victim:
            cloud.bob("vm", "move", name)
    project.make_master(cloud, "nfs-", victim)
    forget_failures(cloud, victim)
    for name in studio.vms:
        studio.ssh(name, f"touch /data/{name}; {WRITER.format(name)}")
    active = cloud.lab.on(victim, "ceph fs dump 2>/dev/null | grep up:active")
    has_mds = f"{cloud.lab.sandbox.node(victim).addresses['mgmt']}:" in active
    stop = "touch /data/$$; touch /stop; until [ -e /ended ]; do sleep 1; done; cat /times"

    def stopped(vm):  # not by `bob vm ssh`: that host may have the only Nova or Neutron
        return eventually(lambda: said(vm, studio.key, stop, user="root"), "the end of the writes")

    with cloud.without(victim):
        times = [[*map(float, stopped(vm).split())] for vm in studio.vms.values()]
    return [round(max(b - a for a, b in pairwise(each)), 1) for each in times], has_mds
