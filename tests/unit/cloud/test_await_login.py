"""Waiting for SSH with the real client, and a server that is slow to send its banner."""

import socket
from types import SimpleNamespace

from bob.machine.programs import Ended, attempt
from bob.vms import guest_ssh


def test_a_slow_guest_gets_longer_with_each_attempt(monkeypatch):
    timeouts = []

    def ssh(*argv, seconds):
        timeouts.append(next(each for each in argv if "ConnectTimeout" in each))
        # The kernel accepts the connection, and nothing sends a banner.
        return attempt(*argv, seconds=seconds) if len(timeouts) == 1 else Ended(0, "", "")

    monkeypatch.setattr(guest_ssh, "attempt", ssh)
    monkeypatch.setattr(guest_ssh, "forget", lambda _: None)
    monkeypatch.setattr(guest_ssh, "CONNECT_SECONDS", 1)
    monkeypatch.setattr(guest_ssh, "LOOK_SECONDS", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address, port = silent.getsockname()
        machine = SimpleNamespace(name="vm1", user="debian", address=address, ssh_port=port)
        assert guest_ssh.await_login(machine, SimpleNamespace(obstacle="", file=None), print)
    assert timeouts == ["-oConnectTimeout=1", "-oConnectTimeout=2"]
