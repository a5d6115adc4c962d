"""What is read from the answer of a host."""

from __future__ import annotations

import time

import pytest

from bob.clients.ssh import Result
from bob.provision import host_report


class SlowToConnect:
    """A host on our clock, to which the first connection takes long."""

    name = "n1"

    def __init__(self) -> None:
        self.now = 1000.0
        self.connected = False

    def run(self, script: str, *, timeout: float = 60.0) -> Result:
        if not self.connected:
            self.now += 7.0
            self.connected = True
        return Result(0, f"clock\t{self.now}\n", "")


def test_a_slow_connection_is_not_a_clock_that_is_ahead(monkeypatch: pytest.MonkeyPatch) -> None:
    host = SlowToConnect()
    monkeypatch.setattr(time, "time", lambda: host.now)
    report = host_report.gather(host)  # type: ignore[arg-type]
    assert report.clock_offset == 0.0


@pytest.mark.parametrize(("clock", "offset"), [(990, -10), (1000, 0), (1009, 0), (1030, 20)])
def test_a_slow_answer_is_no_wrong_clock(clock: float, offset: float) -> None:
    report = host_report.parse("n1", f"clock\t{clock}\n", sent=1000.0, received=1010.0)
    assert report.clock_offset == offset


def test_only_a_host_of_an_older_bob_gives_services_any_address() -> None:
    """The script tells the configuration of Nomad that it has found there."""
    assert host_report.parse("n1", "", 0, 0).own_address
    assert not host_report.parse("n1", "any_address\t/etc/bob/nomad/x\n", 0, 0).own_address
