"""The BMCs of the simulated hosts, as the leader sees them."""

from __future__ import annotations

from collections.abc import Mapping

from computeha.fencing import Power, Reading
from tests.sim.computeha.ha_world import World


class BmcTruth:
    """Answers within a moment, if the host's BMC does; a dead cord takes the BMC with it."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._readings: dict[str, Reading] = {}
        self._busy: set[str] = set()

    def want(self, host: str, power: Power | None) -> None:
        world, asked = self._world, self._world.turns.now
        if host in self._busy or not world.machines[host].bmc:
            return
        self._busy.add(host)

        def answer() -> None:
            self._busy.discard(host)
            machine = world.machines[host]
            if not machine.bmc:
                return
            if machine.swapped:  # nobody switches another host
                self._readings[host] = Reading(Power.OFF, asked, own=False)
                return
            if power is Power.OFF and machine.obeys:
                world.power_off(host)
            if power is Power.ON and machine.obeys:
                world.power_on(host)
            self._readings[host] = Reading(Power.ON if machine.on else Power.OFF, asked, own=True)

        world.turns.later(world.chance.uniform(0.1, 0.8), answer)

    def readings(self) -> Mapping[str, Reading]:
        return self._readings
