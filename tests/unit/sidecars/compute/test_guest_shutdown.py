"""The shutdown of a host's guests, while libvirtd fails."""

from types import SimpleNamespace

import pytest

from sidecars.compute import guests


@pytest.fixture
def host(monkeypatch):
    """One guest, which obeys the power button. libvirtd is down until `host.back`."""
    host = SimpleNamespace(now=0.0, back=0.0, running={"web"})

    def run(*argv, check=True):
        if host.now < host.back:
            raise OSError("failed to connect to the hypervisor")
        if "shutdown" in argv:
            host.running.discard(argv[-1])
        return "" if "--state-paused" in argv else " ".join(host.running)

    def sleep(seconds):
        host.now += seconds

    monkeypatch.setattr(guests, "run", run)
    monkeypatch.setattr(guests, "time", SimpleNamespace(monotonic=lambda: host.now, sleep=sleep))
    return host


def test_a_restart_of_libvirtd_only_delays_it(host):
    host.back = 30.0
    assert (guests.shut_down(180), host.running) == ([], set())


@pytest.mark.parametrize(("grace", "waited"), [(180, 60), (20, 20)])
def test_it_gives_up_on_a_libvirtd_that_stays_down(host, grace, waited):
    host.back = float("inf")
    with pytest.raises(OSError, match="hypervisor"):
        guests.shut_down(grace)
    assert host.now == waited
