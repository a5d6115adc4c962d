"""The SSH key that opens somebody's virtual machines: found, or made."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from bob.errors import Permanent, UsageError
from bob.machine.caching import Say
from bob.machine.programs import attempt

TRY_SECONDS = 30.0
KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")


@dataclass(frozen=True)
class Key:
    """What opens a virtual machine: the text of the public part, and the file of the private one,
    unless an agent keeps that. `locked`: it asks for a passphrase, so nothing can be tried with it.
    """

    public: str
    file: Path | None = None
    locked: bool = False

    @property
    def name(self) -> str:
        """As people call it."""
        return f"{self.file.name}.pub" if self.file else self.public.split()[-1]


def own_key(given: Path | None, home: Path, say: Say, *, agent: bool = True) -> Key:
    """The key of whoever starts a virtual machine; one is made when there is none.

    With `agent` one that ssh-agent holds is good, too.

    Raises `UsageError`, and `Permanent` without ssh-keygen.
    """
    if given is not None:
        return _read_key(given.expanduser())
    for name in KEYS:
        if (home / ".ssh" / f"{name}.pub").is_file():
            return _read_key(home / ".ssh" / name)
    if agent:
        loaded = attempt("ssh-add", "-L", seconds=TRY_SECONDS)
        if not loaded.code and loaded.output.strip():
            return Key(loaded.output.splitlines()[0])
    file = home / ".ssh" / KEYS[0]
    say(f"generating an SSH key: {file}")
    file.parent.mkdir(mode=0o700, exist_ok=True)
    made = attempt("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(file))
    if made.code:
        raise Permanent(f"cannot create {file}: {made.errors.strip()}", cure="Pass one with --key.")
    return _read_key(file)


def _read_key(file: Path) -> Key:
    private = file.with_suffix("") if file.suffix == ".pub" else file
    public = private.with_name(f"{private.name}.pub")
    try:
        text = public.read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        raise UsageError(
            f"cannot read the public key {public}: {getattr(error, 'strerror', None) or error}",
            cure=f"Pass a key that has one, or create it: ssh-keygen -y -f {private} > {public}",
        ) from error
    if not re.match(r"(ssh|ecdsa|sk)-\S+ [A-Za-z0-9+/]+=*( |$)", text) or "\n" in text:
        raise UsageError(
            f"{public} is not a public key", cure="A public key starts like this: ssh-ed25519 AAAA…"
        )
    if not private.is_file():
        return Key(text)
    opened = attempt("ssh-keygen", "-y", "-P", "", "-f", str(private), seconds=TRY_SECONDS)
    agent = attempt("ssh-add", "-L", seconds=TRY_SECONDS)
    known = text.split()[1] in agent.output
    return Key(text, private, locked=bool(opened.code) and not known)
