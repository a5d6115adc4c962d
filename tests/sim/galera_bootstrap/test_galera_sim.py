"""Random outages of a database cluster: it loses nothing acknowledged, and comes back by itself."""

from __future__ import annotations

import os

import pytest

from tests import FULL
from tests.sim.galera_bootstrap.world import NAMES, World

SCHEDULES = int(os.environ.get("BOB_GALERA_SCHEDULES", "10000" if FULL else "1000"))
PARTS = 10  # for several processors


def play(seed: int) -> World:
    """Some accidents, often several at once; then everybody is back."""
    world = World(seed)
    world.calm = True
    while not world.whole():
        world.step()
        assert world.now < 60, "\n".join(world.story)
    world.calm = False
    for _ in range(world.random.randint(1, 6)):
        accident(world)
        world.run(world.random.choice((0, 1, 3, 10, 40)))
        check(world, seed)
    for name in NAMES:
        world.nodes[name].linked = True
        if not world.nodes[name].power:
            world.power_on(name)
        world.run(world.random.choice((0, 5, 30)))
        check(world, seed)
    world.calm = True
    well = 0
    for _ in range(240):
        world.step()
        well = well + 1 if world.whole() else 0
        if well > 20:
            break
    check(world, seed)
    return world


def accident(world: World) -> None:
    name = world.random.choice(NAMES)
    node = world.nodes[name]
    match world.random.randint(0, 6):
        case 0 | 1:
            world.power_off(name)
        case 2:
            world.say("all lose their power")
            for each in NAMES:
                world.power_off(each)
        case 3:
            world.power_on(name)
        case 4:
            node.linked = not node.linked
            world.say(f"the network of {name} is {'back' if node.linked else 'lost'}")
        case 5:
            world.say(f"the server of {name} is killed")
            node.end()
        case 6:
            for each in NAMES:
                world.power_on(each)


def check(world: World, seed: int) -> None:
    if broken := world.broken_promise():
        raise AssertionError(f"seed {seed}: {broken}\n" + "\n".join(world.story))


@pytest.mark.parametrize("part", range(PARTS))
def test_nothing_is_lost_and_nobody_has_to_help(part: int) -> None:
    for seed in range(part, SCHEDULES, PARTS):
        world = play(seed)
        story = "\n".join(world.story)
        assert world.whole(), f"seed {seed}: not all are back: {world.told}\n{story}"
