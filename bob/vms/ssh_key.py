"""Finds or generates the user's SSH key for logging in to VMs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from shlex import quote

from bob.errors import Permanent, UsageError
from bob.machine.caching import Say
from bob.machine.programs import attempt
from bob.vms import public_keys
from inventory.document import NotText, decode

TRY_SECONDS = 30.0
LONGEST = 2**15
KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")


@dataclass(frozen=True)
class Key:
    """An SSH key. `file` is the private key, if local; `obstacle` is why Bob cannot use it."""

    public: str
    file: Path | None = None
    obstacle: str = ""

    @property
    def name(self) -> str:
        """The key's display name."""
        return f"{self.file.name}.pub" if self.file else self.public.split()[-1]


def own_key(given: Path | None, home: Path, say: Say, *, agent: bool = True) -> Key:
    """Return the given key or the user's default one, generating a key if there is none.

    With `agent`, a key in ssh-agent also qualifies. Raises `UsageError`, or `Permanent` if
    ssh-keygen is missing or fails.
    """
    if given is not None:
        return _read_key(given.expanduser())
    for name in KEYS:
        if (home / ".ssh" / f"{name}.pub").is_file():
            return _read_key(home / ".ssh" / name)
    if agent:
        loaded = attempt("ssh-add", "-L", seconds=TRY_SECONDS)
        if not loaded.code and loaded.output.strip():
            return _usable(loaded.output.splitlines()[0], None)
    file = home / ".ssh" / KEYS[0]
    say(f"generating an SSH key: {file}")
    file.parent.mkdir(mode=0o700, exist_ok=True)
    made = attempt("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(file))
    if made.code:
        raise Permanent(f"cannot create {file}: {made.errors.strip()}", cure="Pass one with --key.")
    return _read_key(file)


def _read_key(file: Path) -> Key:
    """Read a key, given the path of its public or private file."""
    beside = Path(f"{file}.pub")
    text = _text(beside if beside.is_file() else file)
    private = file.with_suffix("") if file.suffix == ".pub" else file
    if not (private.is_file() and "PRIVATE KEY-----" in _text(private)):
        return _usable(_parsed(text, file), None)
    if "PRIVATE KEY-----" in text and not (text := _public_of(private)):
        raise UsageError(
            f"cannot derive the public key from {file}",
            cure=f"Write it: ssh-keygen -y -f {quote(str(file))} > {quote(str(beside))}",
        )
    return _usable(_parsed(text, file), private)


def _text(file: Path) -> str:
    try:
        with file.open("rb") as content:
            data = content.read(LONGEST)
    except OSError as error:
        raise UsageError(
            f"cannot read the key {file}: {error.strerror}", cure="Give the path of an SSH key."
        ) from error
    try:
        return decode(data)
    except NotText:  # only its comment can be in another encoding
        return data.decode("latin-1")


def _parsed(text: str, file: Path) -> str:
    try:
        return public_keys.parse(text)
    except ValueError as error:
        raise UsageError(
            f"{file} {error}", cure="Copy one whole public key, like: ssh-ed25519 AAAA…"
        ) from error


def _public_of(private: Path) -> str:
    """Derive the public key from a private key file; return "" if it needs a passphrase."""
    return attempt("ssh-keygen", "-y", "-P", "", "-f", str(private), seconds=TRY_SECONDS).output


def _usable(public: str, private: Path | None) -> Key:
    body = public.split()[1]
    if public.startswith("sk-"):
        return Key(public, private, "the key is on a hardware token")
    opened = _public_of(private) if private else ""
    if body in opened or body in attempt("ssh-add", "-L", seconds=TRY_SECONDS).output:
        return Key(public, private)
    if private and not opened:
        return Key(public, private, "your key needs its passphrase")
    return Key(public, None, "the private key is not on this machine")
