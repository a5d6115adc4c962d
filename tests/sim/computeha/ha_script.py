"""How a failure is scripted. What a simulation cannot show has unit or lab tests.

A scenario ends when everything is as it should be; whoever wrote it says what that is.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from computeha.config import Limits, Rules, matrix
from computeha.model import Isolation, Stage
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_wires import NETWORKS, Wire
from tests.sim.computeha.ha_world import Broken

SOON = 60.0
RULES = Rules(matrix(NETWORKS, {}))
MANY = replace(RULES, limits=Limits(hosts=9, percent=100))  # no storm that would hide a mistake
Scenario = Callable[[Run], None]


@dataclass(frozen=True)
class Script:
    play: Scenario
    numbers: tuple[int, ...]
    rules: Rules
    isolation: Isolation
    ceph: bool


SCENARIOS: dict[str, Script] = {}


def scenario(
    *numbers: int,
    rules: Rules = RULES,
    isolation: Isolation = Isolation.FENCE,
    ceph: bool = False,
) -> Callable[[Scenario], Scenario]:
    """`numbers` are those of the failures in `docs/failures.md` that it shows. `ceph`: it can be
    told to refuse what a host writes."""

    def register(script: Scenario) -> Scenario:
        SCENARIOS[script.__name__] = Script(script, numbers, rules, isolation, ceph)
        return script

    return register


def play(name: str, seed: int) -> None:
    """Run a scenario. Raises `Broken` with its trace."""
    script = SCENARIOS[name]
    run = Run(seed, rules=script.rules, isolation=script.isolation, ceph=script.ceph)
    try:
        script.play(run)
    except Broken as error:
        raise Broken(f"{name} {script.numbers or ''}: {error}\n{run.trace()}") from None
    finally:
        run.world.turns.close()


class Hands:
    """What a person does to the cloud; h1 has vm1, h2 has vm2, and so on."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.world = run.world
        run.faulty = dict.fromkeys(run.world.machines, float("inf"))
        run.go(4.0)

    def wire(self, kind: str, machine: str, *networks: str) -> None:
        self.world.rewire(lambda wire: getattr(wire, kind).add(machine), *networks)

    def mend(self, machine: str) -> None:
        def clear(wire: Wire) -> None:
            for kind in ("cut", "deaf", "mute", "agents_down"):
                getattr(wire, kind).discard(machine)

        self.world.rewire(clear)

    def isolate(self, host: str, kind: str = "cut") -> None:
        """From all networks, and from its BMC."""
        self.world.machines[host].bmc = False
        self.wire(kind, host)

    def stage(self, host: str) -> Stage:
        record = self.world.kv["mgmt"].records.get(host)
        return record.stage if record else Stage.IN_SERVICE

    def number(self, host: str) -> int:
        record = self.world.kv["mgmt"].records.get(host)
        return record.number if record else 0

    def place(self, vm: str) -> str:
        return " ".join(self.world.copies[vm])

    def moved(self, vm: str, host: str) -> bool:
        return bool(self.place(vm)) and self.place(vm) != host

    def leader(self) -> str:
        self.run.until(lambda: self.world.lock.holder != "", SOON)
        return self.world.lock.holder

    def stays(self, seconds: float, vm: str = "vm1", host: str = "h1") -> None:
        """Nothing happens to a VM for so long."""
        for _ in range(int(seconds)):
            self.run.go(1.0)
            if self.place(vm) != host:
                raise Broken(f"{vm} is on {self.place(vm)!r}, not on {host}")

    def settles(self, seconds: float = 300.0) -> None:
        self.run.until(self.run.settled, seconds)
