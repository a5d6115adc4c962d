"""The checks that need a VM. The VM is in an environment, so the robot always cleans it up."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.backups import decide as backups
from bob.backups import records
from bob.backups.requests import back_up_vm
from bob.clients import openssh, routes
from bob.cloud.defaults import Size
from bob.cloud.networks import Network
from bob.environments import record, workstation
from bob.errors import BobError, Permanent
from bob.machine.programs import attempt
from bob.operations.record import Request
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.verify.model import Check, Result, Status
from bob.vms import actions, guest_ssh, machines
from bob.vms.launch import LaunchRequest
from bob.vms.machines import Machine
from bob.vms.nics import Nic
from bob.vms.session import Session
from bob.vms.ssh_key import Key, own_key
from bob.waiting import wait_for

Follow = Callable[[Request], object]
"""Runs a request through the robot, and raises if it fails."""
SIZE = Size(1, 512, 4)
LIFE_SECONDS, HOST_SECONDS = 7200, 600
COMMAND_SECONDS, ANSWER_SECONDS = 180.0, 60.0
WRITES = 100


@dataclass(frozen=True)
class Guest:
    """A running test VM with SSH access. `directory` holds its `known_hosts` file."""

    session: Session
    machine: Machine
    key: Key
    directory: Path

    def run(self, command: str) -> str:
        """Return a command's output. Raises `BobError`."""
        ended = attempt(
            *guest_ssh.SSH,
            *openssh.proxy_options(routes.proxy()),
            "-i",
            str(self.key.file),
            f"-oUserKnownHostsFile={self.directory / 'known_hosts'}",
            guest_ssh.destination(self.machine),
            command,
            seconds=COMMAND_SECONDS,
        )
        if ended.code:
            raise Permanent(f"SSH to the VM failed: {ended.errors.strip()[-200:]}")
        return ended.output.strip()

    def answers(self) -> bool:
        """Whether a login works now."""
        try:
            self.run("true")
        except BobError:
            return False
        return True


@contextmanager
def launched(
    session: Session, context: Context, network: Network, hosts: int, follow: Follow
) -> Iterator[Guest]:
    """Boot a test VM, yield it once SSH works, and delete it afterwards. Raises `BobError`."""
    name, management = f"verify-{secrets.token_hex(3)}", context.management()
    with TemporaryDirectory() as home:
        key = own_key(None, Path(home), lambda _: None, agent=False)
        request = LaunchRequest(
            (name,),
            SIZE,
            (Nic(network),),
            key,
            on_ceph=session.on_ceph,
            software_checksums=session.networks([network.id])[1],
        )
        life = LIFE_SECONDS + HOST_SECONDS * hosts
        new, address = workstation.describe(session, name, request, [""], life), ""
        workstation.store(management, new)
        try:
            follow(Request("scale-env", name, {"id": new.id, "count": 1}))
            (machine,) = workstation.vms(session.cloud, new)
            address = machine.address
            guest_ssh.await_login(machine, key, session.say)
            yield Guest(session, machine, key, Path(home))
        finally:
            record.update(ClusterRecords(management), new, lambda _: {"removing": True})
            if address:
                machines.forget(address)
            session.say(f"deleting {name}")
            wait_for(
                lambda: record.read(management, name, new.id) is None,
                what=f"{name} deleted",
                deadline=HOST_SECONDS,
                interval=1.0,
                cure="The robot keeps trying: bob env ls",
            )


def write_seconds(guest: Guest) -> float:
    """Measure the mean latency of small synchronous overwrites. Raises `BobError`."""
    write = f"LC_ALL=C dd if=/dev/zero of=probe bs=4k count={WRITES} conv=notrunc"
    said = guest.run(f"{write},fsync 2>/dev/null; {write} oflag=direct,dsync 2>&1")
    if not (found := re.search(r"copied, ([0-9.e-]+) s", said)):
        raise Permanent(f"the VM could not write to its disk: {said[-200:]}")
    return float(found[1]) / WRITES


def migrations(guest: Guest, hosts: Sequence[str]) -> Iterator[Result]:
    """Live-migrate the VM through all hosts and back, logging in after each step."""
    session, start = guest.session, guest.machine.host
    for target in [*(each for each in hosts if each != start), start]:
        server = session.cloud.compute.get_server(guest.machine.id)
        if (source := server.compute_host) == target:
            continue
        try:
            actions.move(session, server, target, cold=False)
            wait_for(
                guest.answers,
                what=f"SSH to the VM on {target}",
                deadline=ANSWER_SECONDS,
                interval=2.0,
                cure=f"Check that the switch carries the VMs' network to {target}.",
            )
        except BobError as error:
            outcome = Status.FAIL, error.message, error.cure
        else:
            outcome = Status.PASS, "live-migrated, and reached there", ""
        yield Result(Check.MIGRATION, f"{source} to {target}", *outcome)


def restore(guest: Guest, context: Context, target: str, follow: Follow) -> None:
    """Back up the VM, change a file, restore the VM and check the file. Raises `BobError`."""
    vm, mark, consul = guest.machine, secrets.token_hex(8), context.consul()
    guest.run(f"echo {mark} >mark && sync")
    try:
        follow(back_up_vm(target, vm.id))
        guest.run("echo changed >mark && sync")
        *_, backup = records.history_of(consul, target, vm.id)
        follow(backups.restore_request(target, backup, {vm.id: vm.name}, vm.id, "", ""))
        guest_ssh.await_login(vm, guest.key, guest.session.say)
        if guest.run("cat mark") != mark:
            raise Permanent("the restored VM has other data than its backup", cure="bob report")
    finally:
        if ids := [each.id for each in records.history_of(consul, target, vm.id)]:
            follow(Request("remove-backups", target, {"ids": ids}))
