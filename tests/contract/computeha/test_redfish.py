"""Redfish, against sushy-tools' emulator."""

import socket
from contextlib import closing, contextmanager
from dataclasses import replace
from uuid import UUID

import pytest

from bob.errors import Permanent, Temporary
from bob.power.startup import power_on
from bob.waiting import wait_for
from computeha.bmc.power import PowerController
from computeha.bmc.session import Account, Session, program
from computeha.fencing import Power
from inventory import Node
from tests.contract.clients.loopback_agents import free_ports
from tests.contract.computeha import simulated_bmc

FIRST, SECOND = (f"a1234567-89ab-cdef-a123-45678000b00{n}" for n in (1, 2))
PASSWORD, SECONDS = "correct-horse", 60.0


@pytest.fixture(scope="module")
def account(tmp_path_factory):
    """Of a chassis whose first host is on, and whose second is off."""
    home, (port,) = tmp_path_factory.mktemp("sushy"), free_ports(1)
    systems = [
        {"uuid": ident, "name": power, "power_state": power, "nics": []}
        for ident, power in ((FIRST, "On"), (SECOND, "Off"))
    ]
    with simulated_bmc.redfish(home, "127.0.0.1", port, systems) as digest:
        yield Account("127.0.0.1", "admin", PASSWORD, port, "redfish", digest, FIRST)


@contextmanager
def logged_in(account):
    with closing(Session(program())) as session:
        session.login(account)
        yield session


def test_fencing_switches_off_the_host_whose_uuid_it_has(account):
    reported = {"n1": UUID(FIRST).bytes_le.hex()}  # as SMBIOS and many BMCs order it
    controller = PowerController({"n1": account}, reported.__getitem__, lambda: 0.0)

    def off():
        controller.want("n1", Power.OFF)
        found = controller.readings().get("n1")
        return found and found.own and found.power is Power.OFF

    with logged_in(account) as session, closing(controller):
        assert session.ask("status") == "on"
        wait_for(off, what="off", deadline=SECONDS, interval=0.5)


def test_startup_switches_a_host_on(account):
    bmc = {
        "address": "127.0.0.1", "protocol": "redfish", "port": account.port, "system": SECOND,
        "fingerprint": bytes.fromhex(account.fingerprint).hex(":").upper(), "user": "admin",
        "password": PASSWORD,
    }  # fmt: skip
    node = Node.model_validate({"name": "n2", "addresses": {"mgmt": "10.0.0.2"}, "bmc": bmc})
    assert power_on([node]) == {"n2": ""}
    with logged_in(replace(account, system=SECOND)) as session:
        assert session.ask("status") == "on"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"password": "mistaken"}, "wrong user or password"),
        ({"fingerprint": "0" * 64}, "not trusted; .* fingerprint: {0.fingerprint}"),
        ({"fingerprint": ""}, "not trusted; .* fingerprint: {0.fingerprint}"),
        ({"system": ""}, f"set `system` in the inventory to one of .*{SECOND}"),
    ],
)
def test_a_refusal_says_what_to_correct(account, change, reason):
    refusal = pytest.raises(Permanent, match=reason.format(account))
    with refusal, logged_in(replace(account, **change)):
        pass


def test_a_silent_bmc_is_no_refusal_and_its_port_is_named(account):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        silence = pytest.raises(Temporary, match=f"Redfish must be enabled, and TCP port {port}")
        with silence, logged_in(replace(account, port=port)):
            pass
