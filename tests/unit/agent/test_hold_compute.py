"""nova-compute is held while the database goes back in time, and stray VMs are stopped."""

from __future__ import annotations

from bob.agent.machine import Ran
from bob.agent.tasks import hold_compute, power
from bob.provision.wiping import COMPUTE_HOME
from tests.unit.agent.agent_doubles import PlayedMachine, work


class Host(PlayedMachine):
    """Its guests shut down when asked."""

    def __init__(self, root, monkeypatch):
        super().__init__(root, running=(hold_compute.UNIT,))
        self.path(COMPUTE_HOME).mkdir(parents=True)
        self.vms = {"stray", "at-home"}
        self.defined, self.libvirt_is_up = {*self.vms, "stopped-stray"}, True
        self.ports = {f"tap-{vm}" for vm in self.defined}
        monkeypatch.setattr(hold_compute, "_running", lambda work: set(self.vms))

    def run(self, *argv, timeout) -> Ran:
        if argv[:2] == ("virsh", "shutdown"):
            self.vms.discard(argv[2])
        if argv[:2] == ("virsh", "undefine"):
            self.defined.remove(argv[-1])
        if argv[0] == "ovs-vsctl" and "del-port" in argv:
            self.ports.remove(argv[-1])
        if argv[0] == "ovs-vsctl" and "find" in argv:
            return Ran(0, "".join(self.ports & {f"tap-{argv[-1].partition('=')[2]}"}))
        if argv[:2] == ("virsh", "list"):
            return Ran(0, "\n".join(self.defined)) if self.libvirt_is_up else Ran(1, "error: down")
        return super().run(*argv, timeout=timeout)


def test_a_hold_stops_nova_compute_and_only_the_named_vms(tmp_path, monkeypatch):
    host = Host(tmp_path, monkeypatch)
    result = hold_compute.run(work(host, hold=True, stop=["stray"]))
    assert result == {"vms": ["at-home"], "defined": ["at-home", "stopped-stray"]}
    assert not host.running
    assert host.path(hold_compute.DROP_IN).exists()


def test_strays_are_removed_so_that_they_can_be_evacuated_here(tmp_path, monkeypatch):
    host = Host(tmp_path, monkeypatch)
    for _ in range(2):
        result = hold_compute.run(work(host, hold=True, stop=["stray", "stopped-stray"]))
        assert (result["defined"], host.ports) == (["at-home"], {"tap-at-home"})


def test_a_hold_needs_no_libvirt(tmp_path, monkeypatch):
    host = Host(tmp_path, monkeypatch)
    host.libvirt_is_up = False
    assert hold_compute.run(work(host, hold=True)) == {"vms": ["at-home", "stray"], "defined": []}


def test_a_start_request_does_not_cancel_the_hold(tmp_path, monkeypatch):
    class Contested(Host):
        def run(self, *argv, timeout):
            if argv[:2] == ("systemctl", "stop") and "--job-mode=replace-irreversibly" not in argv:
                return Ran(1, "Job for nova-compute.service canceled.")
            return super().run(*argv, timeout=timeout)

    host = Contested(tmp_path, monkeypatch)
    hold_compute.run(work(host, hold=True))
    assert not host.running


def test_a_shutdown_stops_the_guests_even_if_nova_compute_does_not_stop(tmp_path, monkeypatch):
    class Stuck(Host):
        def run(self, *argv, timeout):
            return Ran(1, "timed out") if "stop" in argv else super().run(*argv, timeout=timeout)

    host, graces = Stuck(tmp_path, monkeypatch), []
    host.file(power.BOOT_ID).write_text("boot")
    monkeypatch.setattr(power.guests, "shut_down", graces.append)
    power.run(work(host, action="stop-guests", boot="boot", grace=60))
    assert graces == [60]


def test_the_release_restarts_the_network_agents_before_nova_compute(tmp_path, monkeypatch):
    host = Host(tmp_path, monkeypatch)
    for hold in (True, False):
        hold_compute.run(work(host, hold=hold))
    assert not host.path(hold_compute.DROP_IN).exists()
    assert [line.split()[1] for line in host.asked[-2:]] == ["try-restart", "start"]
