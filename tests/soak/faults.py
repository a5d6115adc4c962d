"""A seeded sequence of faults. Each lasts for a while, and the next waits until it has healed."""

import itertools
import random
import time
from typing import NamedTuple

OF_HOSTS = "power {} off", "torn {}", "hang {}", "nic {} storage", "nic {} mgmt", "nic {} tenant"
OF_LINKS = "loss {} mgmt 5", "delay {} storage 50"
PROCESSES = (
    "bob-agent.service", "computeha.service", "consul-mgmt.service", "nomad.service",
    "nova-compute.service", "libvirtd.service", "ceph-osd", "ceph-mon", "mariadbd", "beam.smp",
)  # fmt: skip
PAUSE = 60
# A host's third failure within an hour needs an operator, by design.
BETWEEN_FAILURES = 1900


class Fault(NamedTuple):
    words: str
    seconds: int


def sequence(seed, hosts, now=time.monotonic):
    """Yield faults for ever. One host is spared, so that its daemons live through the whole run."""
    chance = random.Random(seed)
    failed = dict.fromkeys(chance.sample(hosts, len(hosts) - 1), -BETWEEN_FAILURES + now())
    small = [*OF_LINKS, *(f"process {{}} {each} kill" for each in PROCESSES)]
    major, minor = (itertools.cycle(chance.sample(each, len(each))) for each in (OF_HOSTS, small))
    for number in itertools.count():
        host = min(failed, key=failed.get)
        if number % 3 == 0 and now() - failed[host] >= BETWEEN_FAILURES:
            failed[host] = now()
            yield Fault(next(major).format(host), chance.randint(60, 150))
        else:
            yield Fault(next(minor).format(chance.choice([*failed])), chance.randint(10, 45))
