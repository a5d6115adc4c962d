"""A guest that a backup has frozen is thawed, however late, and reported until then."""

import pytest

from bob.agent.guests import thaw_abandoned
from bob.agent.machine import Machine, Ran
from bob.agent.tasks import guest
from healthcheck.findings import Level
from healthcheck.node import judge_host
from healthcheck.node.facts import NodeFacts
from sidecars.compute import freezes
from tests.unit.agent.agent_doubles import work


class Libvirt(Machine):
    """While a slow freeze hook runs, commands time out without reaching the guest."""

    slow = busy = frozen = False
    running = Ran(0, "vm")

    def run(self, *argv, timeout):
        if argv[1] == "list":
            return self.running
        if argv[1] != "qemu-agent-command":
            return Ran(0, "running")
        if not self.busy and "fsfreeze" in argv[-1]:
            self.frozen = "thaw" not in argv[-1]
            self.busy = self.frozen and self.slow
        return Ran(int(self.busy), "")

    def back_up(self):
        return guest.run(work(self, action="snapshot", vm="vm", snapshots=["vms/a@1"]))

    @property
    def recorded(self):
        return list(freezes.ages(self.path(freezes.DIRECTORY)))


@pytest.fixture
def host(tmp_path):
    return Libvirt(tmp_path)


def test_a_quick_freeze_leaves_nothing(host):
    assert (host.back_up(), host.frozen, host.recorded) == ({"frozen": True}, False, [])


def test_a_freeze_that_ends_after_the_backup_is_thawed(host):
    host.slow = True
    assert host.back_up() == {"frozen": False}
    thaw_abandoned(host)
    assert (host.frozen, host.recorded) == (True, ["vm"])

    host.busy = False
    thaw_abandoned(host)
    assert (host.frozen, host.recorded) == (False, [])


def test_a_freeze_is_thawed_only_when_its_requester_is_gone(host):
    with freezes.recorded("vm", host.path(freezes.DIRECTORY)):
        host.frozen = True
        thaw_abandoned(host)
        assert host.frozen
    thaw_abandoned(host)
    assert not host.frozen


@pytest.mark.parametrize(("running", "left"), [(Ran(0, "other"), []), (Ran(1, "down"), ["vm"])])
def test_a_vm_is_forgotten_only_if_libvirt_says_that_it_is_gone(host, running, left):
    host.slow, host.running = True, running
    host.back_up()
    thaw_abandoned(host)
    assert host.recorded == left


def test_a_long_freeze_is_critical():
    (found,) = judge_host.judge(NodeFacts("node-01", {}, freezes={"long": 61, "short": 3}))
    assert (found.level, found.subject) == (Level.CRITICAL, "VM long")
