"""Talks to the VMs of this host through libvirt, and thaws those that a snapshot left frozen."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from bob.agent.machine import Machine, Ran
from bob.daemon.parts import Works, paced
from bob.errors import DeadlinePassed
from sidecars.compute import freezes

VIRSH_SECONDS, THAW_SECONDS, RETRY_SECONDS = 60.0, 20, 5.0


@dataclass(frozen=True)
class Guest:
    """A VM on this host, by its id."""

    machine: Machine
    id: str

    def virsh(self, verb: str, *words: str) -> Ran:
        """Run a virsh command on the VM. Raises `DeadlinePassed`."""
        return self.machine.run("virsh", verb, self.id, *words, timeout=VIRSH_SECONDS)

    def ask_agent(self, command: str, seconds: int) -> bool:
        """Send a command to the guest agent; return whether it succeeded in time.

        `virsh domfsfreeze` would wait forever for a guest that hangs.
        """
        request = json.dumps({"execute": f"guest-{command}"})
        return not self.virsh("qemu-agent-command", f"--timeout={seconds}", request).code

    def thaw(self) -> bool:
        """Thaw the file systems. Commands run in order, so success undoes any earlier freeze."""
        return self.ask_agent("fsfreeze-thaw", THAW_SECONDS)

    def is_gone(self) -> bool:
        """Return whether libvirt confirms that the VM is not running on this host."""
        running = self.machine.run("virsh", "list", "--uuid", timeout=VIRSH_SECONDS)
        return not running.code and self.id not in running.output.split()


def thaw_abandoned(machine: Machine) -> float:
    """Try to thaw guests whose freeze was abandoned, and return the seconds until the next try.

    Spawns no process unless there is such a guest.
    """
    directory = machine.path(freezes.DIRECTORY)
    for vm in freezes.ages(directory):
        guest = Guest(machine, vm)
        with (
            suppress(BlockingIOError, DeadlinePassed),
            freezes.recorded(vm, directory, 0) as record,
        ):
            if guest.thaw() or guest.is_gone():
                record.unlink()
    return RETRY_SECONDS


def works(machine: Machine) -> Works:
    """Return the daemon's thread for `thaw_abandoned`."""
    return paced("frozen guests", partial(thaw_abandoned, machine))
