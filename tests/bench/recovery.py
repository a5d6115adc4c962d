"""How soon a crashed VM runs again and a half-dead host is reported, and what the probes cost.

BOB_TESTS_CLOUD=NAME python -m tests.bench.recovery
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from bob.keys import HEALTH_NODES
from bob.waiting import wait_for
from tests.bench.evacuation import PATIENCE, NewProcesses, host_of, launch_seconds
from tests.lab.clouds import Cloud, given, new_key
from tests.lab.end_state import consul
from tests.lab.everyday import BLACK_HOLE, NO_BLACK_HOLE, kill_qemu, removing_new_vms, tiny
from tests.lab.harness import LONG

IDLE_SECONDS, START_SECONDS = 60, 10
DROP_IN = "/run/systemd/system/healthcheck.service.d/bench.conf"
RESTART = "systemctl daemon-reload; systemctl restart healthcheck"
# Without the variable, healthcheck takes itself for started manually and supervises nothing.
UNSUPERVISED = (
    f"mkdir -p $(dirname {DROP_IN}); "
    f"printf '[Service]\\nUnsetEnvironment=RUNTIME_DIRECTORY\\n' >{DROP_IN}; {RESTART}"
)
TICKS = """main=$(systemctl show -P MainPID healthcheck)
for pid in $main $(cat /proc/$main/task/*/children); do cat /proc/$pid/stat; done 2>/dev/null |
  awk '{ sum += $14 + $15 + $16 + $17 } END { print sum }'"""


def measure(cloud: Cloud, key: str) -> None:
    """Print every figure."""
    host = cloud.lab.sandbox.nodes[-1].name
    probes(cloud)
    with removing_new_vms(cloud):
        crash(cloud, tiny(cloud, key)[0]["id"], launch_seconds(cloud))
    cloud.lab.on(host, "systemctl kill --signal=STOP ovs-vswitchd")
    named(cloud, host, "is not responding", "a frozen ovs-vswitchd")
    cloud.lab.on(host, BLACK_HOLE)
    try:
        named(cloud, host, "hangs on this host", "storage that hangs on one host")
    finally:
        cloud.lab.on(host, NO_BLACK_HOLE)
    cloud.lab.sound(deadline=3 * LONG)


def crash(cloud: Cloud, vm: str, launch: float) -> None:
    host, new = host_of(cloud, vm), NewProcesses()
    cloud.lab.on(host, kill_qemu(vm))
    began = time.monotonic()
    new.await_qemu(vm)
    seconds = time.monotonic() - began
    print(f"a killed QEMU runs again after {seconds:.1f} s (goal {2 + launch:.1f})", flush=True)
    host_of(cloud, vm)


def named(cloud: Cloud, host: str, text: str, fault: str) -> None:
    """Wait until the host's report, which `bob doctor` reads, has the text."""
    began, kv = time.monotonic(), consul(cloud.lab).kv
    wait_for(
        lambda: text.encode() in kv.get(HEALTH_NODES + host).value,
        what=text, deadline=PATIENCE, interval=0.5,
    )  # fmt: skip
    print(f"{fault} is named after {time.monotonic() - began:.0f} s (goal 60)", flush=True)


def probes(cloud: Cloud) -> None:
    """The CPU of healthcheck and its children, with and without supervision."""
    hosts = [each.name for each in cloud.lab.sandbox.nodes]

    def ticks() -> int:
        return sum(int(cloud.lab.on(host, TICKS)) for host in hosts)

    def percent(command: str) -> float:
        for host in hosts:
            cloud.lab.on(host, command)
        time.sleep(START_SECONDS)
        before = ticks()
        time.sleep(IDLE_SECONDS)
        return (ticks() - before) / IDLE_SECONDS / len(hosts)

    try:
        without = percent(UNSUPERVISED)
    finally:
        total = percent(f"rm -f {DROP_IN}; {RESTART}")
    print(f"the probes use {total - without:.2f} % of a core on each host (goal 0.5); all of "
          f"healthcheck {total:.2f} %", flush=True)  # fmt: skip


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        measure(given() or sys.exit(__doc__), new_key(Path(home)))
