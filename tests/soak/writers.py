"""Guests that write checksummed records to their disks, and acknowledge each after its flush."""

import hashlib
import select
import subprocess
import time
from contextlib import suppress

from tests.lab.clouds import said
from tests.lab.harness import LONG, await_true

FIRST = 2**15  # the block behind the guest's partition
WRITE = f"""while read n record; do
  echo "$n $record" | dd of=/dev/vda bs=4096 seek=$(({FIRST} + n)) conv=sync,fsync 2>&- || exit
  echo $n
done"""
# Reconnect after 40 s of silence: TCP's backoff could miss a restarted guest for two minutes.
OPTIONS = (
    "BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null",
    "ServerAliveInterval=5", "ServerAliveCountMax=8",
)  # fmt: skip
PAUSE = 2


class Writer:
    """No block is written twice, so a later write cannot hide a lost one."""

    def __init__(self, vm, key):
        self.vm, self._key, self._next = vm, key, 0
        self.acknowledged = {}  # the time, by number

    def record(self, number):
        text = f"{self.vm['id']} {number}"
        return f"{number} {hashlib.sha256(text.encode()).hexdigest()}"

    def run(self, over):
        argv = ["ssh", "-i", self._key, *(f"-o{each}" for each in OPTIONS)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        while not over.wait(PAUSE):
            with subprocess.Popen(
                [*argv, f"root@{self.vm['address']}", WRITE], bufsize=0, **pipes
            ) as ssh:
                with suppress(BrokenPipeError):
                    while self._write(ssh, over) and not over.wait(PAUSE):
                        pass
                ssh.kill()

    def _write(self, ssh, over):
        """Wait long for the answer: abandoned logins pile up in a guest that is short of CPU."""
        number, self._next = self._next, self._next + 1
        ssh.stdin.write(f"{self.record(number)}\n".encode())
        for _ in range(int(LONG)):
            if select.select([ssh.stdout], [], [], 1)[0]:
                if ssh.stdout.read(64) == b"%d\n" % number:
                    self.acknowledged[number] = time.monotonic()
                break
            if over.is_set():
                break
        return number in self.acknowledged

    def lost(self):
        """Return the acknowledged records that the disk lacks."""
        read = (
            f"dd if=/dev/vda bs=4096 skip={FIRST} count={self._next} 2>&- | tr -d '\\0' && echo end"
        )

        def lines():
            found = said(self.vm, self._key, read, LONG, "root").splitlines()
            return found[-1:] == ["end"] and {*found}

        found = await_true(lines, what=f"the disk of {self.vm['name']}", deadline=2 * LONG)
        return [number for number in self.acknowledged if self.record(number) not in found]
