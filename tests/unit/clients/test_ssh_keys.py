"""Which keys are tried, why others cannot be, and what is said when none opens the host."""

from __future__ import annotations

import base64
import getpass
import socket
import struct
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import paramiko
import pytest
from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from bob.clients import ssh_config, ssh_keys, ssh_login
from bob.clients.ssh_config import ClientConfig, Proxy
from bob.clients.ssh_errors import NoGreeting, refusal, unreachable
from bob.clients.ssh_keys import Obstacle, Offer, ring
from bob.clients.ssh_target import Login, pin
from bob.errors import Temporary

PHRASE = b"open sesame"
OPENSSH, PKCS8 = forms.PrivateFormat.OpenSSH, forms.PrivateFormat.PKCS8
TRADITIONAL = forms.PrivateFormat.TraditionalOpenSSL
LOGIN = Login("n1", "10.0.0.1")

Make = Callable[..., Path]


@pytest.fixture
def make(tmp_path: Path) -> Make:
    """Write a new key to a file, its public half beside it."""

    def write(name: str = "id", kind: str = "ed25519", form=OPENSSH, phrase: bytes = b"") -> Path:
        key = {
            "ed25519": ed25519.Ed25519PrivateKey.generate,
            "ecdsa": lambda: ec.generate_private_key(ec.SECP256R1()),
            "rsa": lambda: rsa.generate_private_key(65537, 1024),
        }[kind]()
        lock = forms.BestAvailableEncryption(phrase) if phrase else forms.NoEncryption()
        path = tmp_path / name
        path.write_bytes(key.private_bytes(forms.Encoding.PEM, form, lock))
        public = key.public_key().public_bytes(forms.Encoding.OpenSSH, forms.PublicFormat.OpenSSH)
        Path(f"{path}.pub").write_bytes(public + b" me@laptop\n")
        return path

    return write


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[bytes]]:
    """An SSH agent that has the keys of this list (public halves)."""
    keys: list[bytes] = []
    place = str(tmp_path / "agent")
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(place)
    listener.listen()

    def serve() -> None:
        while True:
            try:
                peer, _ = listener.accept()
            except OSError:
                return
            with peer:
                peer.recv(5)
                answer = struct.pack(">BI", 12, len(keys))
                for key in keys:
                    answer += struct.pack(">I", len(key)) + key + struct.pack(">I", 2) + b"it"
                peer.sendall(struct.pack(">I", len(answer)) + answer)

    threading.Thread(target=serve, daemon=True).start()
    monkeypatch.setenv("SSH_AUTH_SOCK", place)
    yield keys
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


@pytest.fixture(autouse=True)
def alone(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SSH_AUTH_SOCK", "SUDO_USER"):
        monkeypatch.delenv(name, raising=False)


def nothing() -> ClientConfig:
    return ClientConfig("10.0.0.1")


def problems(key: Path | None, config: Callable[[], ClientConfig] = nothing) -> str:
    found = ring(key, config)
    return str(refusal(LOGIN, found.offers, 0, "", found.obstacles))


@pytest.mark.parametrize(
    ("kind", "form"),
    [
        ("ed25519", OPENSSH), ("ecdsa", OPENSSH), ("rsa", OPENSSH),
        ("ed25519", PKCS8), ("ecdsa", TRADITIONAL), ("rsa", TRADITIONAL), ("rsa", PKCS8),
    ],
)  # fmt: skip
def test_a_key_is_read_in_every_format_and_when_it_has_a_passphrase(
    make: Make, kind: str, form: forms.PrivateFormat
) -> None:
    plain, locked = make("plain", kind, form), make("locked", kind, form, PHRASE)
    assert [offer.label for offer in ring(plain, nothing).offers] == [str(plain)]
    with pytest.raises(ssh_keys.Locked, match="needs its passphrase"):
        ssh_keys.load(locked)
    with pytest.raises(ssh_keys.Locked, match="wrong passphrase"):
        ssh_keys.load(locked, "wrong")
    ssh_keys.load(locked, PHRASE.decode())
    assert ring(locked, nothing).offers  # from now on


def test_a_passphrase_is_asked_for_once_and_only_where_it_is_needed(
    make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    typed = ["wrong", PHRASE.decode()]
    monkeypatch.setattr(ssh_keys.getpass, "getpass", lambda *_: typed.pop(0))
    locked, plain = make("locked", phrase=PHRASE), make("plain")

    def own() -> ClientConfig:
        return ClientConfig("", keys=(locked, plain))

    ssh_keys.unlock(locked, own)  # nobody to ask
    assert not ring(locked, nothing).offers
    for stream in ("stdin", "stderr"):
        monkeypatch.setattr(getattr(sys, stream), "isatty", lambda: True, raising=False)
    ssh_keys.unlock(None, own)  # the other one may do
    ssh_keys.unlock(plain, own)
    assert len(typed) == 2
    ssh_keys.unlock(locked, own)
    assert ring(locked, nothing).offers
    ssh_keys.unlock(locked, own)
    assert not typed


def test_a_locked_key_or_its_public_half_alone_is_used_by_the_agent(
    make: Make, agent: list[bytes]
) -> None:
    locked = make(phrase=PHRASE)
    agent.append(ssh_keys._public(Path(f"{locked}.pub")))
    for file in (locked, Path(f"{locked}.pub")):
        (offer,) = ring(file, nothing).offers
        assert isinstance(offer.key, paramiko.AgentKey)
    Path(f"{locked}.pub").unlink()
    assert [offer.key.asbytes() for offer in ring(locked, nothing).offers] == agent


def test_keys_that_have_a_file_come_first_and_each_once(make: Make, agent: list[bytes]) -> None:
    known, other = make("known"), make("other")
    agent += [ssh_keys._public(other), ssh_keys._public(known)]
    found = ring(None, lambda: ClientConfig("", keys=(known,)))
    assert [offer.key.asbytes() for offer in found.offers] == agent[::-1]
    only = ring(None, lambda: ClientConfig("", keys=(known,), only=True))
    assert [offer.key.asbytes() for offer in only.offers] == agent[1:]


def test_what_is_wrong_with_a_key_file_is_said(make: Make, tmp_path: Path) -> None:
    def file(content: str) -> Path:
        path = tmp_path / f"file{len(list(tmp_path.iterdir()))}"
        path.write_text(content)
        return path

    public = Path(f"{make()}.pub")
    damaged = file("-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----\n")
    assert "a public key" in problems(public)
    assert "PuTTY key" in problems(file("PuTTY-User-Key-File-3: ssh-ed25519\n"))
    assert "not an SSH key" in problems(file("hello"))
    assert "damaged" in problems(damaged)
    assert f"cannot read the SSH key {tmp_path}: Is a directory" in problems(tmp_path)


def test_a_missing_key_gives_way_to_ones_own(make: Make, tmp_path: Path) -> None:
    own = make()
    found = ring(tmp_path / "of-somebody-else", lambda: ClientConfig("", keys=(own,)))
    assert [offer.file for offer in found.offers] == [own]
    assert "lost does not exist" in problems(tmp_path / "lost")


def test_what_is_wrong_with_the_agent_is_said(
    agent: list[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "locked or has no keys" in problems(None)
    monkeypatch.setenv("SSH_AUTH_SOCK", "/nowhere/agent")
    assert "the SSH agent at /nowhere/agent is not responding" in problems(None)
    monkeypatch.delenv("SSH_AUTH_SOCK")
    assert "there is no SSH key to log in with" in problems(None)
    monkeypatch.setenv("SUDO_USER", "alice")
    assert "sudo hides the keys and the agent of alice" in problems(None)


def test_ssh_itself_tells_how_it_reaches_a_host() -> None:
    lines = (
        "user admin", "hostname 10.0.0.7", "port 2222", "identitiesonly yes",
        "identityfile /keys/a", "identityagent none", "proxyjump gate",
    )  # fmt: skip
    assert ssh_config._parse("n7", (Path("/me/id"),), lines) == ClientConfig(
        "10.0.0.7",
        "admin",
        2222,
        (Path("/keys/a"), Path("/me/id")),
        (Path("/keys/a"),),
        only=True,
        proxy=Proxy("gate"),
    )


def offers(make: Make, *kinds: str) -> list[Offer]:
    return [Offer(kind, ssh_keys.load(path), path) for kind in kinds for path in [make(kind, kind)]]


def test_a_refusal_names_the_keys_and_a_cure(make: Make) -> None:
    one, two = offers(make, "ed25519", "rsa")
    refused = refusal(LOGIN, [one], 0, "", [])
    assert str(refused) == "root@10.0.0.1:22: the host refused the SSH key ed25519"
    assert f"ssh-copy-id -i {one.file}.pub root@10.0.0.1" in refused.cure
    assert "PermitRootLogin" in refused.cure
    locked = Obstacle("id_x needs its passphrase", "run ssh-add id_x")
    both = refusal(LOGIN, [one, two], 0, "", [locked])
    assert "keys ed25519 and rsa; id_x needs its passphrase" in str(both)
    assert both.cure.startswith("Run ssh-add id_x. Or ")
    many = refusal(LOGIN, [one, two], 3, "", [])
    assert "after 2 rejected SSH keys; 3 more were not tried" in str(many)
    assert "ssh: {key:" in many.cure
    old = refusal(LOGIN, [two], 0, "ssh-ed25519,ecdsa-sha2-nistp256", [])
    assert "accepts no keys of type ssh-rsa" in str(old)


def banner(why: Exception) -> Exception:
    error = paramiko.SSHException("Error reading SSH protocol banner")
    error.__context__ = why
    return error


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (
            paramiko.ssh_exception.NoValidConnectionsError({("", 22): ConnectionRefusedError()}),
            "nothing listens on port 22",
        ),
        (TimeoutError(), "timed out"),
        (paramiko.SSHException("No existing session"), "the handshake timed out"),
        (banner(TimeoutError()), "timed out"),
        (banner(EOFError()), "closed the connection before its banner"),
        (ConnectionResetError(), "closed the connection before its banner"),
        (paramiko.SSHException('Indecipherable protocol version "220 ftp"'), "is not sshd"),
        (OSError(113, "No route to host"), "No route to host"),
    ],
)
def test_why_no_connection_comes_about(error: Exception, said: str) -> None:
    found = unreachable(LOGIN, error)
    assert said in str(found)
    assert found.cure
    assert isinstance(found, NoGreeting) == ("its banner" in said)


@pytest.mark.parametrize(("greeting", "cure"), [(b"", "host is on"), (b"SSH-2.0-x\r\n", "MTU")])
def test_a_handshake_timeout_needs_a_banner(greeting, cure, monkeypatch):
    start = paramiko.Transport.start_client

    def expire_before_the_banner_timeout(transport, timeout):
        peer = peers.enter_context(listener.accept()[0])
        peer.sendall(greeting)
        start(transport, timeout=0)
        if greeting:
            with peer.makefile("rb") as sent:  # the key exchange starts once the banner is read
                assert sent.readline() and sent.read(1)

    monkeypatch.setattr(paramiko.Transport, "start_client", expire_before_the_banner_timeout)
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as peers:
        login = Login("n1", "127.0.0.1", port=listener.getsockname()[1])
        with pytest.raises(Temporary, match="timed out") as error:
            ssh_login._connect(login, 60, None)
    assert cure in error.value.cure


# With a salt by chance each process would know these cases by other names.
SALT = base64.b64encode(b"a salt of 20 bytes..").decode()


@pytest.mark.parametrize(
    ("names", "port", "known"),
    [
        ("10.0.0.1", 22, True), ("n1,10.0.0.1", 22, True), ("10.0.0.*", 22, True),
        ("[10.0.0.1]:2222", 2222, True), ("10.0.0.1", 2222, False), ("10.0.0.11", 22, False),
        (paramiko.HostKeys.hash_host("10.0.0.1", SALT), 22, True),
        (paramiko.HostKeys.hash_host("10.0.0.2", SALT), 22, False),
        ("@cert-authority 10.0.0.1", 22, False), ("# 10.0.0.1", 22, False),
    ],
)  # fmt: skip
def test_a_known_hosts_file_is_read_as_ssh_reads_it(
    make: Make, tmp_path: Path, names: str, port: int, known: bool
) -> None:
    public = Path(f"{make()}.pub").read_text()
    pins = tmp_path / "known_hosts"
    pins.write_text(f"10.0.0.1 ssh-ed25519 !!!\nx\n\n{names} {public}", encoding="latin-1")
    keys = paramiko.HostKeys()
    pin(keys, Login("n1", "10.0.0.1", port=port, pins=pins))
    assert bool(len(keys)) == known


def test_what_the_operators_ssh_would_do_is_taken_from_ssh_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also where the configuration says what would be so without it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    folder, me = tmp_path / ".ssh", getpass.getuser()
    folder.mkdir()
    (folder / "more").write_text(f"Host rack-*\n  IdentityFile {folder}/id_ed25519\n")
    (folder / "config").write_text(
        f"Include {folder}/more\nHost rack-a\n  HostName 10.0.0.21\n  User {me}\n  Port 23\n"
        "Host far\n  ProxyJump gate\n"
    )
    ssh_config.client_config.cache_clear()
    named = ssh_config.client_config("rack-a")
    assert (named.address, named.user, named.port) == ("10.0.0.21", me, 23)
    assert named.named == (folder / "id_ed25519",)
    assert ssh_config.client_config("far").proxy.jump == "gate"
    plain = ssh_config.client_config("10.0.0.9")
    assert (plain.address, plain.user, plain.port, plain.named) == ("10.0.0.9", "", 22, ())
    assert folder / "id_ed25519" in plain.keys
    ssh_config.client_config.cache_clear()
