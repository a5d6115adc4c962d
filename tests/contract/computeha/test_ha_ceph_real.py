"""A client of a real Ceph that is shut out, as the leader does it with a lost host."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from bob.waiting import wait_for
from computeha.ceph import NAMESPACE, USER
from computeha.ceph import child as child_module
from computeha.ceph.blocklist import CephStorage
from computeha.ceph.child import names
from computeha.fencing import Shutout
from tests.contract.clients.namespaces import in_own_network, ip
from tests.contract.computeha.small_ceph import (
    ADDRESS,
    GROUPS,
    OTHER,
    PYTHON,
    SOON,
    SmallCeph,
    programs,
    with_ceph,
)

pytestmark = [pytest.mark.full, pytest.mark.computeha]

THIRD = "10.99.0.3"
# Writes to every placement group in turn, and says how each write ended.
WRITER = """
import sys, time, rados
cluster = rados.Rados(conffile=sys.argv[1], name="client.admin", conf={"rados_osd_op_timeout": "5"})
cluster.connect(timeout=30)
disk = cluster.open_ioctx("vms")
while True:
    for number in range(40):
        try:
            disk.write_full(str(number), b"x")
            print("written", flush=True)
        except rados.Error as error:
            print("refused" if error.errno == 108 else repr(error), flush=True)
        time.sleep(0.002)
"""


@contextmanager
def another_host() -> Iterator[str]:
    """A network with one more address; its name."""
    name = f"bob-ceph-{os.getpid()}"
    ip("netns", "add", name)
    try:
        ip("link", "set", "lo", "up")
        ip("link", "add", "here", "type", "veth", "peer", "name", "there", "netns", name)
        ip("address", "add", f"{ADDRESS}/24", "dev", "here")
        ip("link", "set", "here", "up")
        ip("-n", name, "address", "add", f"{OTHER}/24", "dev", "there")
        ip("-n", name, "link", "set", "there", "up")
        yield name
    finally:
        ip("netns", "delete", name)


def storage_of(ceph: SmallCeph) -> CephStorage:
    """With Debian's library where it was unpacked."""
    own = [f"{key}={ceph.environment[key]}" for key in ("LD_LIBRARY_PATH", "PYTHONPATH")]
    argv = ("env", *own, PYTHON, str(child_module.__file__))
    return CephStorage(ceph.config, ceph.user(USER), time.monotonic, argv)


def test_a_host_that_is_shut_out_writes_nothing_any_more(tmp_path: Path) -> None:
    def scene(ceph: SmallCeph) -> None:
        storage = storage_of(ceph)
        said = tmp_path / "said"
        with said.open("w") as output:
            writer = subprocess.Popen(
                ["ip", "netns", "exec", place, PYTHON, "-c", WRITER, str(ceph.config)],
                env=ceph.environment, stdout=output,
            )  # fmt: skip

        def writes() -> list[str]:
            return said.read_text().split("\n")[:-1]

        def more(word: str, count: int = 80) -> None:
            after = len(writes())
            wait_for(
                lambda: len(writes()) >= after + count, what=f"{count} more writes",
                deadline=SOON, interval=0.05,
            )  # fmt: skip
            assert set(writes()[after + 1 :]) == {word}  # one may have been under way

        try:
            wait_for(lambda: "written" in writes(), what="a write", deadline=SOON, interval=0.05)
            more("written")
            storage.ask(Shutout(block=(OTHER,)))
            assert storage.trouble == ""
            assert set(storage.blocklist().refused) == {OTHER}
            more("refused")

            ceph.signal("osd1", signal.SIGSTOP)  # up, and does not answer
            storage.ask(Shutout(block=(THIRD,)))
            assert THIRD in storage.blocklist().addresses
            assert THIRD not in storage.blocklist().refused
            ceph.signal("osd1", signal.SIGCONT)
            storage.ask(Shutout(block=(THIRD,)))
            assert set(storage.blocklist().refused) == {OTHER, THIRD}

            storage.ask(Shutout(free=(OTHER, THIRD)))
            assert storage.blocklist().addresses == frozenset()
            assert set(storage.blocklist().freed) == {OTHER, THIRD}

            ceph.signal("mon0", signal.SIGSTOP)
            before = storage.blocklist()
            storage.ask(Shutout(block=(OTHER,)))
            assert storage.trouble
            assert storage.blocklist() is before
            ceph.signal("mon0", signal.SIGCONT)
        finally:
            writer.kill()
            writer.wait()
        found = {
            ceph.get("osd map", pool="vms", object=name, nspace=NAMESPACE)["pgid"]
            for name in names(NAMESPACE, GROUPS)
        }
        assert len(found) == GROUPS, "one of each placement group"

    place = ""

    def network() -> None:
        nonlocal place
        with another_host() as place:
            with_ceph(tmp_path, scene)

    programs()  # from where there are other networks
    in_own_network(network)


def test_the_osds_of_a_silent_host_are_marked_down_and_a_live_one_returns(tmp_path: Path) -> None:
    def scene(ceph: SmallCeph) -> None:
        def up() -> list[int]:
            return [each["osd"] for each in ceph.get("osd dump")["osds"] if each["up"]]

        storage = storage_of(ceph)
        ceph.signal("osd1", signal.SIGSTOP)
        storage.ask(Shutout(down=(OTHER,)))
        assert up() == [0, 1]
        storage.ask(Shutout(down=(ADDRESS,)))
        assert (storage.trouble, 1 in up()) == ("", False)
        ceph.signal("osd1", signal.SIGCONT)  # an OSD boots only while a third of its peers answer
        wait_for(lambda: up() == [0, 1], what="the live OSDs", deadline=SOON, interval=0.2)

    def network() -> None:
        with another_host():
            with_ceph(tmp_path, scene)

    programs()
    in_own_network(network)
