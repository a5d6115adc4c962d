"""Error messages and suggested fixes for failed SSH logins."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from bob.clients.ssh_target import Login
from bob.errors import BobError, Permanent, Temporary

if TYPE_CHECKING:
    from bob.clients.ssh_keys import Obstacle, Offer

CHECK_HOST = "Check that the host is on, that its address is correct and that sshd is running."
HANDSHAKE_UNFINISHED = "No existing session"  # paramiko's message


class KeyRefused(Permanent):
    """The host is reachable and rejects our keys."""


class NoGreeting(Temporary):
    """The host closed the connection before its SSH banner."""


def unreachable(login: Login, error: Exception) -> Temporary:
    """Translate a connection failure into an error with a suggested fix."""
    import paramiko

    said = str(error) or type(error).__name__
    why = error.__context__ or error.__cause__
    if isinstance(error, paramiko.ssh_exception.NoValidConnectionsError):
        causes = [one for one in error.errors.values() if isinstance(one, OSError)]
        said = ", ".join(dict.fromkeys(one.strerror or str(one) for one in causes))
        if any(isinstance(one, ConnectionRefusedError) for one in causes):
            return Temporary(
                f"{login}: not reachable by SSH: nothing listens on port {login.port}",
                cure="Check that the host is on and sshd is running (apt install openssh-server), "
                "or correct ssh.port.",
            )
    elif isinstance(error, paramiko.ssh_exception.IncompatiblePeer):
        return Temporary(
            f"{login}: not reachable by SSH: no algorithm in common with its sshd: {said}",
            cure="Update sshd on the host, or remove the restrictions from its sshd_config.",
        )
    elif "Indecipherable" in said:
        return Temporary(
            f"{login}: not reachable by SSH: the service on port {login.port} is not sshd",
            cure="Correct ssh.port in the inventory.",
        )
    elif isinstance(error, ConnectionError) or (
        "protocol banner" in said and isinstance(why, EOFError | ConnectionError)
    ):
        return NoGreeting(
            f"{login}: not reachable by SSH: the host closed the connection before its banner",
            cure="It may have banned this address (fail2ban, sshd's PerSourcePenalties, "
            "/etc/hosts.deny), or there are too many logins at once (MaxStartups): wait a minute. "
            "Also check ssh.port.",
        )
    elif HANDSHAKE_UNFINISHED in said:
        return Temporary(
            f"{login}: not reachable by SSH: the handshake timed out",
            cure="Check the host's load and the network's MTU, then try again.",
        )
    elif isinstance(error, TimeoutError) or isinstance(why, TimeoutError):
        said = "timed out"
    return Temporary(f"{login}: not reachable by SSH: {said}", cure=CHECK_HOST)


def no_keys_taken(login: Login, allowed: Sequence[str]) -> KeyRefused:
    """Build the error for a host that has public key authentication disabled."""
    return KeyRefused(
        f"{login}: the host accepts no SSH keys, only: {', '.join(allowed)}",
        cure="Set PubkeyAuthentication yes in its /etc/ssh/sshd_config, run systemctl reload ssh, "
        f"then {_copy_id(login, None)}",
    )


def refusal(
    login: Login, refused: Sequence[Offer], left: int, taken: str, obstacles: Sequence[Obstacle]
) -> BobError:
    """Build the error for a failed authentication.

    `left` is the number of untried keys, `taken` lists the key types that the server advertises,
    and `obstacles` explains why other keys were unusable.
    """
    problems = "".join(f"; {one.problem}" for one in obstacles)
    if not refused:
        if not obstacles:
            return KeyRefused(
                f"{login}: there is no SSH key to log in with",
                cure=f"Create one: ssh-keygen -t ed25519 && {_copy_id(login, None)}",
            )
        return KeyRefused(
            f"{login}: {problems.removeprefix('; ')}",
            cure=_sentences([one.cure for one in obstacles]),
        )
    labels = " and ".join([", ".join(one.label for one in refused[:-1]), refused[-1].label])
    labels = labels.removeprefix(" and ")
    if left:
        return KeyRefused(
            f"{login}: the host disconnected after {len(refused)} rejected SSH keys; {left} more "
            "were not tried",
            cure="Set the right one in the inventory: ssh: {key: ~/.ssh/NAME}. If it is only in "
            "the agent, name a file with its public key: ssh-add -L",
        )
    wrong = [one for one in refused if taken and not _accepted(one.key.get_name(), taken)]
    if len(wrong) == len(refused):
        kinds = ", ".join(dict.fromkeys(one.key.get_name() for one in wrong))
        return KeyRefused(
            f"{login}: the host refused the SSH key {labels}: it accepts no keys of type {kinds}",
            cure=f"Create another one: ssh-keygen -t ed25519 && {_copy_id(login, None)}",
        )
    cures = [one.cure for one in obstacles]
    file = refused[0].file
    if not login.identity:
        copy = f"add the public key to its authorized_keys: {_copy_id(login, file)}"
        cures += [copy, "correct ssh.user and ssh.key"]
    if login.user == "root":
        cures.append("if root may not log in (PermitRootLogin), set another user in ssh.user")
    if file and refused[0].key.public_blob:
        cures.append(
            f"check the principals and validity of its certificate: ssh-keygen -Lf {file}-cert.pub"
        )
    if any(one.key.get_name() != "ssh-ed25519" for one in refused):
        cures.append("create a key that every sshd accepts: ssh-keygen -t ed25519")
    return KeyRefused(
        f"{login}: the host refused the SSH key{'s' * (len(refused) > 1)} {labels}{problems}",
        cure=_sentences(cures),
    )


def _sentences(cures: Sequence[str]) -> str:
    text = " Or ".join(f"{one}." for one in cures)
    return text[:1].upper() + text[1:]


def _accepted(kind: str, taken: str) -> bool:
    names = {"ssh-rsa": ("rsa-sha2-256", "rsa-sha2-512")}.get(kind, (kind,))
    return any(name in taken.split(",") for name in names)


def _copy_id(login: Login, key: Path | None) -> str:
    words = ["ssh-copy-id"]
    words += ["-i", str(key).removesuffix(".pub") + ".pub"] if key else []
    words += ["-p", str(login.port)] if login.port != 22 else []
    return shlex.join([*words, f"{login.user}@{login.address}"])
