"""Keystone's CPU for a repeated token validation, and reading commands relative to `bob status`.

BOB_TESTS_CLOUD=NAME python -m tests.bench.logins
"""

import sys
import time
from statistics import median

from tests.bench import idle
from tests.lab.clouds import given

VALIDATIONS, RUNS = 60, 5
TOKEN_CACHE_SECONDS = 30  # a service asks about a token only so often


def measure(cloud):
    api = cloud.openstack()
    headers = {"X-Subject-Token": cloud.openstack().auth_token}

    def validate(count):
        for _ in range(count):
            assert api.identity.get("/auth/tokens", headers=headers).ok

    def cpu_ms(count):
        with idle.profile(cloud.lab.sandbox) as used:
            seconds = timed(validate, count) / count
        return used["keystone"] * seconds * 10

    validate(12)
    print(f"token validation: {cpu_ms(VALIDATIONS):.1f} ms of Keystone's CPU")
    time.sleep(TOKEN_CACHE_SECONDS)
    print(f"the same after {TOKEN_CACHE_SECONDS} s: {cpu_ms(2):.0f} ms")
    vms = cloud.asked("vm", "ls")["machines"]
    commands = ["status", "vm ls", *(f"vm show {vm['id']}" for vm in vms[:1]), "what-if n2"]
    rounds = [[timed(cloud.bob, *each.split()) for each in commands] for _ in range(RUNS)]
    medians = [median(each) for each in zip(*rounds, strict=True)]
    for command, took in zip(commands, medians, strict=True):
        print(f"bob {command}: {took:.2f} s, {took / medians[0]:.1f} times bob status", flush=True)


def timed(call, *arguments):
    began = time.monotonic()
    call(*arguments)
    return time.monotonic() - began


if __name__ == "__main__":
    measure(given() or sys.exit(__doc__))
