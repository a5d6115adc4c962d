"""The soak test's faults, and its verdicts."""

import itertools
from unittest.mock import Mock

import pytest

from tests.soak import __main__ as soak
from tests.soak import faults, watching

HOSTS = ["n1", "n2", "n3"]


def two_hours(seed, networks, servers):
    clock = [0]
    sequence = faults.sequence(seed, HOSTS, networks, servers, lambda: clock[0])
    for clock[0] in range(0, 7200, 180):
        yield clock[0], next(sequence).words


@pytest.mark.parametrize("seed", range(5))
def test_a_seed_repeats_and_no_host_fails_three_times_in_an_hour(seed):
    found = [*two_hours(seed, faults.NETWORKS, HOSTS)]
    assert found == [*two_hours(seed, faults.NETWORKS, HOSTS)]
    assert len({words.split()[1] for _, words in found}) == 2
    for host in HOSTS:
        times = [at for at, words in found if words in (e.format(host) for e in faults.OF_HOSTS)]
        assert all(b - a > 1800 for a, b in itertools.pairwise(times))


def test_a_reduced_cloud_keeps_its_server_and_gets_no_fault_of_an_absent_network():
    words = {word for _, each in two_hours(1, ["mgmt"], ["n1"]) for word in each.split()}
    assert words & {*HOSTS, *faults.NETWORKS} == {"n2", "n3", "mgmt"}


@pytest.mark.parametrize(
    ("course", "grows"),
    [
        (lambda n: 100 + n / 10, True),
        (lambda n: 100 + n % 7, False),
        (lambda n: 200 - 100 * 0.99**n, False),
        (lambda n: 100 + 50 * (n > 200), False),
    ],
    ids=["a leak", "noise", "a cache that fills", "one step"],
)
def test_only_steady_growth_is_a_leak(course, grows):
    assert watching.keeps_growing([*map(course, range(360))]) == grows


def test_a_silent_guest_in_a_healthy_cloud_is_a_failure_unless_it_is_booting(monkeypatch):
    monkeypatch.setattr(soak, "IDLE_SECONDS", 0)
    last_writes = {"writing": float("inf"), "silent": 0, "booting": 0}
    writers = [Mock(vm={"name": e, "id": e}, acknowledged={0: at}) for e, at in last_writes.items()]
    cloud, watcher = Mock(), watching.Watcher(None)

    def sound(silent=list, **_):
        watcher.busy["booting"] += 600
        silent()

    cloud.lab.sound = sound
    (failure,) = soak.await_health(cloud, writers, watcher)
    assert failure.startswith("silent idled")
