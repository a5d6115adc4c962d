"""What users notice during an upgrade: gaps in a VM's network and disk, and API downtime."""

from __future__ import annotations

import itertools
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

import requests

from bob.clients.consul.kv import leader_of
from bob.errors import BobError
from bob.keys import LEADER_KEY
from bob.operations.record import ConsulStore, Operation, State, StepState
from tests.lab.clouds import Cloud
from tests.lab.end_state import consul
from tests.lab.leaders import repeated

APIS = ("keystone/v3", "nova/", "neutron/", "glance/", "placement/")
# Each second: a direct write to the volume, then its time into a file on the root disk.
WRITER = (
    'sudo systemd-run --quiet --unit writer python3 -c "import os, time\n'
    "disk, log = os.open('/dev/vdb', os.O_WRONLY | os.O_SYNC), open('/var/tmp/writes', 'w')\n"
    "while True:\n"
    "    os.pwrite(disk, b'x' * 4096, 1 << 20)\n"
    "    print(time.monotonic(), file=log, flush=True)\n"
    '    time.sleep(1)"'
)


def longest_gap(times: list[float]) -> float:
    return max(later - earlier for earlier, later in itertools.pairwise(times))


@dataclass
class Seen:
    """`down` has the seconds in which each API failed."""

    ping_gap: float = 0.0
    down: dict[str, float] = field(default_factory=lambda: dict.fromkeys(APIS, 0.0))


@contextmanager
def watching(cloud: Cloud, address: str) -> Iterator[Seen]:
    """The result is complete afterwards."""
    seen, given = Seen(), cloud.environment()
    base, last = given["OS_AUTH_URL"].removesuffix("keystone/v3"), time.monotonic()
    ca = given.get("OS_CACERT")  # a released cloud has none

    def answers(api: str) -> bool:
        try:
            status = requests.get(base + api, verify=ca, timeout=60).status_code
            if status < 500:
                return True
            reason = str(status)
        except requests.RequestException as error:
            reason = str(error)[-120:]
        print(time.strftime("%T"), api, reason, flush=True)
        return False

    def ask() -> None:
        nonlocal last
        failed = [api for api in APIS if not answers(api)]
        now = time.monotonic()
        for api in failed:
            seen.down[api] += now - last
        last = now

    with TemporaryDirectory() as directory, Path(directory, "ping").open("w+") as log:
        began = time.time()
        ping = subprocess.Popen(["ping", "-D", "-n", "-i", "0.5", address], stdout=log)
        try:
            with repeated(ask, 3.0):
                yield seen
        finally:
            ping.send_signal(2)
            ping.wait()
        log.seek(0)
        replies = map(float, re.findall(r"^\[([\d.]+)\] \d+ bytes", log.read(), re.MULTILINE))
        seen.ping_gap = longest_gap([began, *replies, time.time()])


def restores_database(operation: Operation) -> bool:
    """Whether a rollback has reached the first migration, whose undo restores the backup."""
    left = [step.name for step in operation.steps if step.state is StepState.DONE]
    return sum(name.startswith("migrate-") for name in left) == 1


@contextmanager
def killing_leaders(
    cloud: Cloud, spared: frozenset[str] = frozenset(), kind: str = "upgrade-cloud"
) -> Iterator[list[str]]:
    """Kills the robot once in each step that it is seen in, and once in a rollback."""
    mgmt, killed = consul(cloud.lab), []

    def look() -> None:
        try:
            operations = ConsulStore(mgmt).unfinished()
            leader = leader_of(mgmt.kv.get(LEADER_KEY))
        except BobError:
            return
        for operation in (each for each in operations if each.kind == kind):
            running = [step.name for step in operation.steps if step.state is StepState.RUNNING]
            if operation.state is State.ABORTING:
                running = ["rollback"] if restores_database(operation) else []
            if leader and running and running[0] not in {*killed, *spared}:
                killed.append(running[0])
                cloud.lab.on(leader, "systemctl kill --signal KILL bob-agent")

    with repeated(look, 4.0 if kind == "upgrade-cloud" else 1.0):
        yield killed
