"""The leader's way to BMCs, with hosts that really go off."""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest

from bob.__main__ import run
from bob.sandbox.faults import actions
from bob.sandbox.record import Sandbox
from bob.waiting import wait_for
from computeha.bmc.power import PowerController
from computeha.bmc.session import Account
from computeha.fencing import Power, Reading
from tests.lab.harness import LONG

pytestmark = pytest.mark.computeha

# As a host asks its own BMC (Get System GUID): netfn and command in hex.
IN_BAND = """
import socket
way = socket.socket(socket.AF_UNIX)
way.connect("/run/bmc/ipmi.sock")
way.sendall(b"6 37\\n")
print(way.makefile().readline())
"""


@pytest.fixture
def desk(sandbox: Sandbox, in_host: Callable[..., str]) -> Iterator[PowerController]:
    """A leader's, for all hosts; each of them has told how its BMC calls itself."""
    accounts = {
        node.name: Account(node.bmc_address, "admin", node.bmc_password_file.read_text())
        for node in sandbox.nodes
    }
    guids = {}
    for node in sandbox.nodes:
        code, *guid = in_host(node.name, "python3", "-c", IN_BAND).split()
        assert code == "00"
        guids[node.name] = "".join(guid)
    made = PowerController(accounts, guids.__getitem__, time.monotonic)
    yield made
    made.close()
    actions.clear(sandbox)


def ask(desk: PowerController, host: str, power: Power | None = None) -> Reading:
    """Until there is a new answer, as the leader does."""
    began = time.monotonic()

    def answered() -> Reading | None:
        desk.want(host, power)
        found = desk.readings().get(host)
        return found if found and found.moment > began else None

    return wait_for(answered, what=f"an answer about {host}", deadline=LONG)


def test_a_host_and_its_bmc_name_the_same_guid(sandbox: Sandbox, desk: PowerController) -> None:
    for node in sandbox.nodes:
        reading = ask(desk, node.name)
        assert (reading.power, reading.own) == (Power.ON, True)


def switch(desk: PowerController, power: Power) -> None:
    wait_for(lambda: ask(desk, "n2", power).power is power, what=f"n2 {power}", deadline=LONG)


@pytest.mark.parametrize("hangs", [False, True])
def test_a_host_goes_off_and_on_again(
    sandbox: Sandbox, desk: PowerController, in_host: Callable[..., str], hangs: bool
) -> None:
    if hangs:
        assert run(["sandbox", "fault", "hang", "n2", "--name", sandbox.name]) == 0
    switch(desk, Power.OFF)
    assert sandbox.power("n2") == "off"  # at once: others start its VMs now
    switch(desk, Power.ON)

    def back() -> bool:
        with contextlib.suppress(subprocess.CalledProcessError):
            return in_host("n2", "true") == ""
        return False

    wait_for(back, what="n2 is back", deadline=LONG)


def test_a_bmc_that_hangs_is_told_and_holds_up_no_other(
    sandbox: Sandbox, desk: PowerController
) -> None:
    ask(desk, "n1")
    assert run(["sandbox", "fault", "bmc", "n1", "hang", "--name", sandbox.name]) == 0
    before = time.monotonic()
    desk.want("n1", None)
    assert ask(desk, "n3").power is Power.ON
    wait_for(lambda: "n1" in desk.faults(), what="told", deadline=LONG)
    assert desk.readings()["n1"].moment < before
    assert run(["sandbox", "fault", "clear", "bmc:n1", "--name", sandbox.name]) == 0
    assert ask(desk, "n1").power is Power.ON
