"""A service's RBD snapshots survive an election of Ceph's monitors."""

import signal
import subprocess

import pytest

from bob.storage.files import CLIENTS
from bob.waiting import wait_for
from tests.contract.clients.namespaces import in_own_network, ip
from tests.contract.computeha.small_ceph import PYTHON, SOON, SmallCeph, programs

pytestmark = pytest.mark.full

NOVA = CLIENTS["compute"]
# Allocates a snapshot id in each pool that it reads, as RBD does, through a monitor that is a peon.
CLIENT = """
import sys, rados
config, name, keyring = sys.argv[1:]
own = {"keyring": keyring, "mon_host_override": "v2:127.0.0.1:3301"}
with rados.Rados(conffile=config, name=name, conf=own) as cluster:
    for pool in sys.stdin:
        try:
            cluster.open_ioctx(pool.strip()).create_self_managed_snap()
            print("created", flush=True)
        except rados.PermissionError:
            print("refused", flush=True)
"""


def test_a_request_that_waits_for_an_election_succeeds(tmp_path):
    def scene():
        ip("link", "set", "lo", "up")
        ceph = SmallCeph(tmp_path, "127.0.0.1", monitors=3)
        try:
            ceph.start()
            ceph.ask("osd pool create", pool="other", pg_num=1)
            argv = [PYTHON, "-c", CLIENT, ceph.config, NOVA, ceph.user(NOVA)]
            wait_for(
                lambda: len(ceph.get("quorum_status")["quorum"]) == 3, what="all", deadline=SOON
            )
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            with subprocess.Popen(argv, env=ceph.environment, **pipes) as client:
                try:
                    print("other", file=client.stdin, flush=True)
                    assert client.stdout.readline() == "refused\n"
                    ceph.signal("mon2", signal.SIGKILL)  # no commit succeeds until the election
                    assert client.communicate("vms\n", SOON)[0] == "created\n"
                finally:
                    client.kill()
        finally:
            ceph.stop()

    programs()  # may download them
    in_own_network(scene)
