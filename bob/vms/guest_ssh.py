"""SSH access to VMs, over the same route or proxy as to the hosts."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from bob import paths
from bob.clients import openssh, routes
from bob.errors import DeadlinePassed, UsageError
from bob.machine.caching import Say
from bob.machine.programs import attempt
from bob.vms.machines import Machine, forget
from bob.vms.ssh_key import KEYS, TRY_SECONDS, Key
from bob.waiting import Deadline, sleep

BOOT_SECONDS = 600.0  # an emulated CPU needs a minute or two
LOOK_SECONDS = 1.0
CONNECT_SECONDS, SLOW_CONNECT_SECONDS = 5, 60
USER = re.compile(r"\w[\w.-]{0,63}")
# A new VM's host key is trusted on first use.
SSH = (
    "ssh", "-o", "BatchMode=yes", "-o", f"ConnectTimeout={CONNECT_SECONDS}",
    "-o", "StrictHostKeyChecking=accept-new",
)  # fmt: skip


def ssh_line(machine: Machine, key: Key) -> str:
    """Return the ssh command to show the user, omitting a key that ssh finds by default."""
    usual = key.file is None or (key.file.name in KEYS and key.file.parent.name == ".ssh")
    words = *openssh.proxy_options(routes.proxy()), *_identity(None if usual else key.file)
    return shlex.join(
        ["ssh", *words, *_port(machine), f"{_user(machine) or 'USER'}@{machine.address}"]
    )


def untested(machine: Machine, key: Key) -> str:
    """Return why Bob cannot test the login, or "" if it can."""
    return key.obstacle or ("" if _user(machine) else "the image's login user is unknown")


def await_login(machine: Machine, key: Key, say: Say) -> bool:
    """Wait until SSH login works, and return True.

    If the login cannot be tested, returns False as soon as sshd responds. Raises `DeadlinePassed`
    with the last error.
    """
    forget(f"[{machine.address}]:{machine.ssh_port}" if _port(machine) else machine.address)
    blind, limit = untested(machine, key), Deadline(BOOT_SECONDS)
    how = ("-oPubkeyAuthentication=no",) if key.obstacle else _identity(key.file)
    login = f"{_user(machine) or 'root'}@{machine.address}"
    program, *words = *SSH, *openssh.proxy_options(routes.proxy()), *how, *_port(machine), login
    patience = CONNECT_SECONDS
    while True:
        argv = program, f"-oConnectTimeout={patience}", *words, "true"  # the first value counts
        try:
            tried = attempt(*argv, seconds=patience + TRY_SECONDS)
        except DeadlinePassed:
            said, is_slow = "timed out", True
        else:
            if tried.code == 0:
                return True
            # Cloud images accept a root login only to print which user to log in as.
            if blind and ("Permission denied" in tried.errors or tried.code != openssh.FAILED):
                return False
            said = (tried.errors.strip().splitlines() or ["timed out"])[-1]
            is_slow = "timed out during banner exchange" in tried.errors
        if is_slow:  # each abandoned attempt leaves an sshd that slows the guest further
            patience = min(2 * patience, SLOW_CONNECT_SECONDS)
        if limit.passed():
            raise DeadlinePassed(
                f"{machine.name} is running, but SSH login still fails after {limit.seconds:.0f} "
                f"s: {said}",
                cure=f"Check its console: bob vm console {machine.name}. On a VLAN, check that the "
                "switch carries it to every host and that the workstation has a route to it.",
            )
        say(f"{machine.name}: waiting for SSH")
        sleep(LOOK_SECONDS)


def remember_key(key: Key, name: str) -> None:
    """Record the key file of a Nova keypair, for use by `options`."""
    if key.file:
        paths.write_private(_directory() / name, bytes(key.file.absolute()), durable=False)


def options(machine: Machine, key: Path | None, keypair: str | None) -> list[str]:
    """Return options for ssh and scp. Host keys are pinned by VM id, as addresses are reused."""
    noted = re.fullmatch(r"[\w-]+", keypair or "") and paths.read_private(
        _directory() / f"{keypair}"
    )
    settings = (
        *openssh.ALIVE,
        f"HostKeyAlias={machine.id}",
        "StrictHostKeyChecking=accept-new",
        f'UserKnownHostsFile="{_directory() / "vms.known_hosts"}"',
        "LogLevel=ERROR",
    )
    identity = _identity(key or (Path(noted.decode()) if noted else None))
    route = *openssh.proxy_options(routes.proxy()), *_port(machine)
    return [*(f"-o{each}" for each in settings), *route, *identity]


def destination(machine: Machine, user: str = "") -> str:
    """Return USER@ADDRESS for a VM, or raise `UsageError`."""
    if machine.state == "is off":
        raise UsageError(f"{machine.name} is stopped", cure=f"bob vm start {machine.name}")
    if not machine.address:
        raise UsageError(f"{machine.name} has no address", cure=f"bob vm show {machine.name}")
    if not USER.fullmatch(user := user or machine.user):
        raise UsageError(
            f"no valid login user is known for {machine.name}", cure=f"Write USER@{machine.name}"
        )
    return f"{user}@{machine.address}"


def _user(machine: Machine) -> str:
    """Return the login user if valid: the VM's or image's owner could inject an ssh option."""
    return machine.user if USER.fullmatch(machine.user) else ""


def _port(machine: Machine) -> tuple[str, ...]:
    return (f"-oPort={machine.ssh_port}",) if machine.ssh_port != 22 else ()


def _identity(file: Path | None) -> tuple[str, ...]:
    return ("-i", str(file)) if file else ()


def _directory() -> Path:
    return paths.private_folder(paths.state_dir() / ".vm-ssh")
