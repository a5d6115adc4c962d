"""Which VMs a host reports as crashed."""

import pytest

from bob.errors import DeadlinePassed
from computeha.model import UNSEEN, ending
from computeha.node.crashes import CALM_SECONDS, Crashes, parse

A, B = (f"22143203-e915-409a-abfa-71d50c1b126{digit}" for digit in "ab")
RUNS, SHUT_DOWN, CRASHED = (1, 1), (5, 1), (5, 3)


class Host:
    def __init__(self, **states):
        self.libvirt = {A: states.get("a", RUNS), B: states.get("b", RUNS)}
        self.running = {ending(vm) for vm, state in self.libvirt.items() if state == RUNS}
        self.open, self.hangs, self.now, self.asked, self.told = True, False, 0.0, 0, 0
        self.crashes = Crashes(
            lambda: self.running, lambda: self.open, lambda: self.now, self.tell, self.states
        )

    def tell(self):
        self.told += 1

    def states(self):
        self.asked += 1
        if self.hangs:
            raise DeadlinePassed("virsh timed out")
        return dict(self.libvirt)

    def end(self, vm, state):
        self.running.discard(ending(vm))
        self.libvirt[vm] = state

    def after(self, seconds):
        self.now += seconds
        self.crashes.look()
        return self.crashes.seen


@pytest.fixture
def host():
    made = Host()
    assert made.after(0) == ()
    return made


def test_the_output_of_virsh():
    output = (
        f"{A} instance-00000002\n{B} instance-00000003\n"
        "Domain: 'instance-00000003'\n  state.state=5\n  state.reason=3\n"
        "Domain: 'instance-00000002'\n  state.state=1\n  state.reason=5\n"
    )
    assert parse(output) == {A: (1, 5), B: CRASHED}


def test_libvirt_is_not_asked_while_nothing_ends(host):
    host.after(9999)
    assert host.asked == 1


def test_a_crash_is_reported_until_the_vm_runs_again_and_a_shutdown_is_not(host):
    host.end(A, CRASHED)
    host.end(B, SHUT_DOWN)
    assert host.after(1) == (A,)
    host.running.add(ending(A))
    assert host.after(1) == ()
    assert host.told == 2


def test_a_deleted_vm_is_forgotten(host):
    host.end(A, CRASHED)
    host.after(1)
    del host.libvirt[A]
    assert host.after(CALM_SECONDS) == ()


@pytest.mark.parametrize("hangs", [False, True])
def test_libvirt_is_asked_until_it_knows(host, hangs):
    host.end(A, RUNS)
    host.hangs = hangs
    assert host.after(1) == ()
    host.libvirt[A], host.hangs = CRASHED, False
    assert host.after(1) == (A,)


def test_a_crash_before_the_daemon_started_is_found():
    assert Host(a=CRASHED).after(0) == (A,)


def test_what_fencing_has_killed_has_not_crashed(host):
    host.open = False
    host.end(A, CRASHED)
    assert host.after(1) == ()
    host.open = True
    host.end(B, SHUT_DOWN)
    assert host.after(1) == ()


def test_nothing_is_concluded_while_the_processes_cannot_be_seen(host):
    host.end(A, CRASHED)
    host.running.add(UNSEEN)
    assert host.after(1) == ()
    host.running.remove(UNSEEN)
    assert host.after(1) == (A,)
