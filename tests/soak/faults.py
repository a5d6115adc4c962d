"""A seeded sequence of faults. Each lasts for a while, and the next waits until it has healed."""

import itertools
import random
import time
from typing import NamedTuple

NETWORKS = {"mgmt", "storage", "tenant"}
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


def sequence(seed, hosts, networks, servers, now=time.monotonic):
    """Yield faults for ever. One server is spared, so that its daemons live through the run."""
    chance = random.Random(seed)
    spared = chance.choice(servers)
    others = [each for each in chance.sample(hosts, len(hosts)) if each != spared]
    failed = dict.fromkeys(others, now() - BETWEEN_FAILURES)

    def shuffled(kinds):
        possible = [each for each in kinds if not (NETWORKS - {*networks}) & {*each.split()}]
        return itertools.cycle(chance.sample(possible, len(possible)))

    major = shuffled(OF_HOSTS)
    minor = shuffled([*OF_LINKS, *(f"process {{}} {each} kill" for each in PROCESSES)])
    for number in itertools.count():
        host = min(failed, key=failed.get)
        if number % 3 == 0 and now() - failed[host] >= BETWEEN_FAILURES:
            failed[host] = now()
            yield Fault(next(major).format(host), chance.randint(60, 150))
        else:
            yield Fault(next(minor).format(chance.choice(others)), chance.randint(10, 45))
