"""The operator's SSH keys, from files and from the agent.

An unusable key is not an error as long as another one works. It becomes an `Obstacle`, which is
reported only if the login fails. (fabric's own search stops at the first encrypted key.)
"""

from __future__ import annotations

import getpass
import io
import os
import shlex
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric import ed25519
from paramiko.agent import AgentSSH

from bob.clients.ssh_config import ClientConfig

AGENT_SECONDS = 5.0
SIGN_SECONDS = 60.0  # a hardware token may wait for a touch
PROMPTS = 3


@dataclass(frozen=True)
class Obstacle:
    """Why a key cannot be used, and the fix. Both are clauses of a sentence."""

    problem: str
    cure: str


class Unusable(Exception):
    """A key file cannot be used."""

    def __init__(self, problem: str, cure: str) -> None:
        super().__init__(problem)
        self.obstacle = Obstacle(problem, cure)


class Locked(Unusable):
    """The key's passphrase is missing or wrong."""


@dataclass(frozen=True)
class Offer:
    """A key to try, and its name in messages."""

    label: str
    key: paramiko.PKey
    file: Path | None = None


@dataclass
class Ring:
    """The keys to try, in order."""

    offers: list[Offer] = field(default_factory=list)
    obstacles: list[Obstacle] = field(default_factory=list)

    def add(self, offer: Offer) -> None:
        """Add a key unless it is a duplicate, since sshd limits the number of attempts."""
        if offer.key.asbytes() not in [known.key.asbytes() for known in self.offers]:
            self.offers.append(offer)


def ring(key: Path | None, config: Callable[[], ClientConfig]) -> Ring:
    """Collect the keys to try: just `key` if it exists, otherwise those that `ssh` would try."""
    found = Ring()
    if key and key.exists():
        _add_file(key, _agent_keys("", found), found)
        return found
    if key:
        found.obstacles.append(
            Obstacle(f"the SSH key {key} does not exist", "correct ssh.key in the inventory")
        )
    known = config()
    agent = _agent_keys(known.agent, found)
    files = [file for file in known.keys if file.is_file()]
    publics = [_public(file) for file in files]
    for offer in sorted(agent, key=lambda offer: offer.key.asbytes() not in publics):
        if not known.only or offer.key.asbytes() in publics:
            found.add(offer)
    for file in files:
        _add_file(file, agent, found)
    return found


def unlock(key: Path | None, config: Callable[[], ClientConfig]) -> None:
    """On a terminal, ask for a passphrase if there is no usable key without one."""
    if not (sys.stdin and sys.stdin.isatty() and sys.stderr.isatty()):
        return
    if key is None and ring(None, config).offers:
        return
    for file in (key,) if key else config().keys:
        try:
            if file.is_file() and not ring(file, config).offers:
                load(file)
        except Locked:
            for _ in range(PROMPTS):
                phrase = getpass.getpass(f"Passphrase for the SSH key {file}: ", sys.stderr)
                try:
                    if phrase:
                        load(file, phrase)
                    return
                except Unusable as error:
                    sys.stderr.write(f"{error}\n")
        except Unusable:
            continue


_loaded: dict[Path, paramiko.PKey] = {}
_loading = threading.Lock()


def load(file: Path, passphrase: str = "") -> paramiko.PKey:
    """Load a private key, caching it for all hosts. Raises `Unusable`."""
    with _loading:
        if file not in _loaded:
            _loaded[file] = _load(file, passphrase.encode() or None)
        return _loaded[file]


def _load(file: Path, secret: bytes | None) -> paramiko.PKey:
    word = shlex.quote(str(file))
    start = "" if os.environ.get("SSH_AUTH_SOCK") else 'eval "$(ssh-agent)" && '
    ssh_add = f"run {start}ssh-add {word}"
    try:
        data = file.read_bytes()
    except OSError as error:
        owner = "make it readable, or run bob as its owner"
        raise Unusable(f"cannot read the SSH key {file}: {error.strerror}", owner) from None
    if data.startswith(b"PuTTY-User-Key-File"):
        convert = f"puttygen {word} -O private-openssh -o {word}.openssh"
        raise Unusable(f"{file} is a PuTTY key", f"convert it ({convert}), and set ssh.key")
    if b"PRIVATE KEY" not in data:
        what = "a public key" if _public(file) else "not an SSH key"
        raise Unusable(f"{file} is {what}", "set ssh.key to the private key")
    try:
        if b"BEGIN OPENSSH" not in data:
            return _from_pem(file, data, secret)
        return paramiko.PKey.from_path(file, secret)  # type: ignore[arg-type]  # needs bytes
    except (UnsupportedAlgorithm, paramiko.pkey.UnknownKeyType):  # includes hardware keys
        raise Unusable(f"only an SSH agent can use the key {file}", ssh_add) from None
    except (TypeError, ValueError, paramiko.SSHException) as error:
        if secret:
            raise Locked("wrong passphrase", ssh_add) from None
        if isinstance(error, TypeError):
            raise Locked(f"the SSH key {file} needs its passphrase", ssh_add) from None
        raise Unusable(f"{file} is damaged: {error}", "set ssh.key to another key") from None


def _from_pem(file: Path, data: bytes, secret: bytes | None) -> paramiko.PKey:
    """Load a PEM key by converting it: paramiko cannot read PKCS #8, which OpenSSL writes."""
    raw = forms.load_pem_private_key(data, secret)
    text = raw.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.OpenSSH, forms.NoEncryption())
    edwards = isinstance(raw, ed25519.Ed25519PrivateKey)
    kind = paramiko.ECDSAKey if hasattr(raw, "curve") else paramiko.RSAKey
    key = (paramiko.Ed25519Key if edwards else kind).from_private_key(io.StringIO(text.decode()))
    with suppress(FileNotFoundError):
        certificate = Path(f"{file}-cert.pub").read_text()
        key.load_certificate(certificate)
    return key


def _public(file: Path) -> bytes:
    """Return the public key from `file` or its .pub file; empty if there is none."""
    for place in (file, f"{file}.pub"):
        with suppress(OSError, ValueError, paramiko.SSHException):
            return bytes(paramiko.pkey.PublicBlob.from_file(str(place)).key_blob)
    return b""


def _add_file(file: Path, agent: Sequence[Offer], found: Ring) -> None:
    """Add a key to `found` from its file, falling back to the agent's copy."""
    try:
        found.add(Offer(str(file), load(file), file))
    except Unusable as error:
        public = _public(file)
        held = [offer.key for offer in agent if offer.key.asbytes() == public]
        if held:
            found.add(Offer(str(file), held[0], file))
            return
        found.obstacles.append(error.obstacle)
        if isinstance(error, Locked) and not public:
            for offer in agent:  # any of them may be this key
                found.add(offer)


class _Agent(AgentSSH):
    """An SSH agent client.

    `paramiko.Agent` supports neither `IdentityAgent` nor timeouts, and hides a dead agent.
    """

    _connect: Callable[[socket.socket], None]

    def __init__(self, path: Path) -> None:
        super().__init__()
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(AGENT_SECONDS)
        connection.connect(str(path))
        self._connect(connection)
        connection.settimeout(SIGN_SECONDS)


def _agent_keys(path: str, found: Ring) -> list[Offer]:
    path = os.path.expandvars(path) or os.environ.get("SSH_AUTH_SOCK", "")
    if not path:
        if sudoer := os.environ.get("SUDO_USER"):
            cure = "run bob without sudo, or with sudo --preserve-env=SSH_AUTH_SOCK"
            found.obstacles.append(Obstacle(f"sudo hides the keys and the agent of {sudoer}", cure))
        return []
    try:
        keys = _Agent(Path(path).expanduser()).get_keys()
    except (OSError, paramiko.SSHException) as error:
        problem = f"the SSH agent at {path} is not responding: {str(error) or type(error).__name__}"
        found.obstacles.append(Obstacle(problem, 'start a new one: eval "$(ssh-agent)" && ssh-add'))
        return []
    if not keys:
        found.obstacles.append(
            Obstacle("the SSH agent is locked or has no keys", "run ssh-add -X, or ssh-add")
        )
    return [Offer(f"{key.comment or key.get_name()} (agent)", key) for key in keys]
