"""The restarter and its store."""

import pytest

from bob.clients.http import Unreachable
from computeha.restart.facts import Hosts
from computeha.restart.restarter import Restarter
from tests.unit.computeha.ha_samples import lease


class World:
    """A store whose first write takes effect and times out, and a Nova that knows no VM."""

    def __init__(self):
        self.stored, self.asked, self.answers = {}, [], False

    def crashes(self):
        return self.stored

    def save_crash(self, vm, crash):
        self.stored[vm] = crash
        if not self.answers:
            self.answers = True
            raise Unreachable("timed out", sent=True)

    def instance(self, vm):
        self.asked.append(vm)


def test_a_crash_whose_write_timed_out_is_followed_up_after_the_host_has_forgotten_it():
    world, leases = World(), {"h1": lease(vms=(), crashed=("vm1",))}
    restarter = Restarter(world, lambda: Hosts(leases, frozenset(leases)), lambda: 0.0, lambda: 0.0)
    with pytest.raises(Unreachable):
        restarter.step(world)
    leases["h1"] = lease(vms=())
    restarter.step(world)
    assert (world.asked, world.stored) == (["vm1"], {"vm1": None})
