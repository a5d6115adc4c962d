"""Balancing by load and autoscaling, in closed loops with noisy load: both come to rest."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from bob.cloud.failover import Load
from bob.placement import autoscaling
from bob.placement.autoscaling import Facts, Sample
from bob.updates import by_load
from bob.updates.by_load import Usage
from bob.updates.placement import Layout, Vm

CORES, DAY = 32, 86400 // by_load.HOLD_SECONDS


def simulate(seed, mean, cooldown):
    """Return the moves by round, and each host's demand before and after two days."""
    chance = random.Random(seed)
    hosts = {f"n{n}": Load(2**18, 4 * CORES) for n in range(chance.randint(3, 12))}
    busy = sorted(chance.random() ** 2 for _ in range(16 * len(hosts)))
    demand = {f"v{n}": min(1, e * mean / 2 * len(busy) / sum(busy)) for n, e in enumerate(busy)}
    vms = {name: Vm(name, name, f"n{n // 16}", Load(4096, 4)) for n, name in enumerate(demand)}

    def totals(shares):
        found = Counter()
        for vm in vms.values():
            found[vm.host] += shares[vm.id] * 4 / CORES
        return found

    def window():
        """Add noise and bursts. A saturated host hides a part of its VMs' demand."""
        noisy = {
            v: min(1, e * chance.uniform(0.8, 1.2) + (chance.random() < 0.01))
            for v, e in demand.items()
        }
        asked = totals(noisy)
        served = {v: each / max(1, asked[vms[v].host]) for v, each in noisy.items()}
        return dict.fromkeys(hosts, 0) | totals(served) | served

    before, rounds = totals(demand), []
    for _ in range(2 * DAY):
        seen = [window() for _ in range(3)]
        usage = {k: Usage(min(e[k] for e in seen), max(e[k] for e in seen), CORES) for k in seen[0]}
        resting = {
            move.id
            for moves in rounds[len(rounds) - min(cooldown, len(rounds)) :]
            for move in moves
        }
        layout = Layout(hosts, vms.values())
        rounds.append(by_load.balance(layout, {h: usage[h] for h in hosts}, usage, resting))
        assert not layout.stranded()
        vms |= {each.id: replace(vms[each.id], host=each.destination) for each in rounds[-1]}
    return rounds, before, totals(demand)


@pytest.mark.parametrize("cooldown", [0, by_load.COOLDOWN_SECONDS // by_load.HOLD_SECONDS])
@pytest.mark.parametrize("mean", [0.45, 0.6, 0.9])
@pytest.mark.parametrize("seed", range(5))
def test_balancing_settles_also_when_no_placement_is_good(seed, mean, cooldown):
    rounds, before, after = simulate(seed, mean, cooldown)
    moved = Counter(move.id for moves in rounds for move in moves)
    assert moved
    assert max(moved.values()) <= 2
    assert sum(map(len, rounds[DAY:])) <= max(1, moved.total() // 10)
    assert max(after.values()) < (0.8 if mean < 0.5 else max(before.values()))


@pytest.mark.parametrize("seed", range(5))
def test_autoscaling_follows_a_busy_day_once(seed):
    chance, counts, samples, changed = random.Random(seed), [2], [], 0
    cpu = {f"n{n}": 20 for n in range(8)}
    for now in range(0, 86400, 30):
        sessions = (30 if 8 <= now // 3600 < 17 else 5) * chance.uniform(0.8, 1.2)
        sessions += 100 * (now % 7200 == 0)
        samples = [*samples[-59:], (now, max(0, sessions - 8 * counts[-1]), sessions)]
        seen = [Sample(now - at, *values) for at, *values in samples]
        facts = Facts(counts[-1], (2, 6), now - changed, seen, 8, [*cpu][: counts[-1]], cpu)
        if (count := autoscaling.decide(facts).count) != counts[-1]:
            counts, changed = [*counts, count], now
    assert counts == [2, 3, 4, 5, 4, 3, 2]
