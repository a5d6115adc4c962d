"""Sets up this host as a tunnel manager: user, state directory, keys and systemd unit."""

from __future__ import annotations

import base64
import binascii
import grp
import ipaddress
import json
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import asdict
from importlib.resources import files
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bob.errors import PreflightRefused, UsageError
from bob.machine.programs import run
from bob.waiting import wait_for
from tunnel import kept
from tunnel.clusters import Refused, Settings
from tunnel.configs import HOST_KEY, PROGRAM
from tunnel.invitation import HOST, KEY_BYTES, key_file, public_line
from tunnel.manager import taken

FOLDER, USER = Path("/var/lib/bob-tunnel"), "bob-tunnel"
UNIT = Path("/etc/systemd/system/bob-tunnel.service")
CERTIFICATE = "certificate.pem"
PACKAGES = ("sidecars", "sidecars.runtime", "tunnel", "tunnel.sites")
COPIED = (".py", ".css", ".js")
START_SECONDS = 15.0
PROGRAMS = {"/usr/sbin/sshd": "openssh-server", "haproxy": "haproxy", "/usr/bin/python3": "python3"}
TRIAL = """\
defaults
  mode http
  timeout client 1s
frontend trial
  bind 127.0.0.1:1 ssl crt {pem}
"""
UNIT_TEXT = """\
[Unit]
Description=Clusters behind NAT reach this manager: sshd and haproxy of `bob tunnel`
After=network-online.target
Wants=network-online.target

[Service]
User={user}
Environment=PYTHONPATH={folder}/{program}
ExecStart=/usr/bin/python3 -P -m tunnel.manager serve {folder}
AmbientCapabilities=CAP_NET_BIND_SERVICE
Restart=always
RestartSec=2

[Install]
WantedBy=multi-user.target
"""


def prepare(settings: Settings, certificate: bytes | None, folder: Path, user: str) -> bool:
    """Set up everything that `tunnel.manager` needs, and return whether it must restart.

    Changes to clusters and certificates need no restart. Raises `PreflightRefused` before changing
    anything.
    """
    if os.geteuid() != 0:
        raise PreflightRefused(
            "only root can set up a manager",
            cure="Run it with sudo, on the manager's host.",
        )
    if lacking := [name for program, name in PROGRAMS.items() if shutil.which(program) is None]:
        raise PreflightRefused(
            f"this host lacks {', '.join(lacking)}", cure=f"apt-get install {' '.join(lacking)}"
        )
    before = _before(folder)
    _refuse_taken(settings, before)
    if certificate is not None:
        _refuse_unusable(certificate)
    _ensure_user(user)
    owner = pwd.getpwnam(user)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    os.chown(folder, owner.pw_uid, owner.pw_gid)
    changed = _copy_program(folder / PROGRAM)
    if not (folder / HOST_KEY).exists():
        pair = key_pair()
        kept.write(folder / HOST_KEY, key_file(pair))
        kept.write(folder / f"{HOST_KEY}.pub", f"{public_line(pair[KEY_BYTES:])}\n")
    if certificate is not None:
        kept.write(folder / CERTIFICATE, certificate.decode())
    kept.write(folder / kept.SETTINGS, json.dumps(asdict(settings), indent=2))
    with kept.changing(folder):
        pass
    return changed or before != settings


def _before(folder: Path) -> Settings | None:
    try:
        return kept.load_settings(folder)
    except Refused:
        return None


def _refuse_taken(settings: Settings, before: Settings | None) -> None:
    """Refuse ports that another process uses. Previously configured ports count as ours."""
    ours = {before.port, before.web_port} if before else set()
    for port, option in ((settings.port, "--port"), (settings.web_port, "--web-port")):
        if port not in ours and taken(port):
            raise PreflightRefused(
                f"port {port} is in use by another process",
                cure=f"Stop it (ss -ltnp shows which), or choose another port: {option}",
            )


def _ensure_user(user: str) -> None:
    """Create the user if missing, with no password but a shell, which forced commands need."""
    try:
        pwd.getpwnam(user)
    except KeyError:
        more = ["--gid", user] if user in {group.gr_name for group in grp.getgrall()} else []
        run("useradd", "--system", "--no-create-home", "--shell", "/bin/sh", *more, user)


def _copy_program(target: Path) -> bool:
    """Copy the tunnel packages to `target`, and return whether anything changed.

    Bob itself may be installed in a directory that only root can read.
    """
    changed = False
    for package in PACKAGES:
        folder = target.joinpath(*package.split("."))
        folder.mkdir(mode=0o755, parents=True, exist_ok=True)
        for place in (target, folder):
            place.chmod(0o755)
        for source in files(package).iterdir():
            copy, text = folder / source.name, source.read_bytes() if source.is_file() else b""
            if source.name.endswith(COPIED) and not (copy.exists() and copy.read_bytes() == text):
                copy.write_bytes(text)
                copy.chmod(0o644)
                changed = True
    return changed


def _refuse_unusable(certificate: bytes) -> None:
    """Refuse a certificate that HAProxy cannot start with, such as one without its key."""
    with tempfile.TemporaryDirectory() as folder:
        pem, config = Path(folder, "pem"), Path(folder, "cfg")
        pem.touch(0o600)
        pem.write_bytes(certificate)
        config.write_text(TRIAL.format(pem=pem))
        argv = ["haproxy", "-c", "-f", str(config)]
        checked = subprocess.run(argv, capture_output=True, text=True, check=False)
    if checked.returncode:
        said = [line for line in checked.stderr.splitlines() if "pem" in line]
        raise PreflightRefused(
            f"HAProxy rejects the certificate: {said[0].strip() if said else ''}",
            cure="--certificate is a PEM file with its chain, and --key its private key.",
        )


def start_unit(settings: Settings, folder: Path, user: str, *, anew: bool) -> None:
    """Install, enable and start the systemd unit. `anew` forces a restart."""
    text = UNIT_TEXT.format(folder=folder, user=user, program=PROGRAM)
    if not UNIT.exists() or UNIT.read_text() != text:
        UNIT.write_text(text)
        anew = True
    run("systemctl", "daemon-reload")
    run("systemctl", "enable", "--quiet", UNIT.name)
    run("systemctl", "restart" if anew else "start", UNIT.name)
    ports = (settings.port, settings.web_port)
    wait_for(
        lambda: all(map(taken, ports)),
        what=f"ports {ports[0]} and {ports[1]} are open",
        deadline=START_SECONDS,
        cure=f"See: journalctl -u {UNIT.stem}",
    )


def end_unit() -> None:
    """Stop and remove the unit of a former single-host manager, so that Nomad can take over."""
    if UNIT.exists():
        run("systemctl", "disable", "--now", "--quiet", UNIT.name)
        UNIT.unlink()


def foreground(folder: Path, user: str) -> list[str]:
    """Return the command that runs the manager as `user` without systemd, e.g. in a container."""
    right = "+net_bind_service"
    return [
        "setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups",
        f"--inh-caps={right}", f"--ambient-caps={right}",
        "env", f"PYTHONPATH={folder / PROGRAM}",
        "/usr/bin/python3", "-P", "-m", "tunnel.manager", "serve", str(folder),
    ]  # fmt: skip


def key_pair(secret: bytes | None = None) -> bytes:
    """Generate an Ed25519 key, or derive it from `secret`. Returns private, then public bytes."""
    make = Ed25519PrivateKey
    key = make.from_private_bytes(secret) if secret else make.generate()
    return key.private_bytes_raw() + key.public_key().public_bytes_raw()


def seed(text: str) -> bytes:
    """Decode a private host key from base64. Raises a `ValueError` that does not leak it."""
    found = b""
    with suppress(binascii.Error, ValueError):
        found = base64.urlsafe_b64decode(text.strip())
    if len(found) != KEY_BYTES:
        raise ValueError(f"the secret {HOST_KEY} is not {KEY_BYTES} bytes in base64")
    return found


def refuse_wrong_names(address: str, domain: str) -> None:
    """Raise `UsageError` if `address` is invalid or `domain` cannot have subdomains."""
    if not HOST.fullmatch(address):
        raise UsageError(f"{address!r} is not a host name or an IP address")
    try:
        ipaddress.ip_address(domain)
    except ValueError:
        if not re.fullmatch(r"[A-Za-z0-9]([A-Za-z0-9.-]{0,200}[A-Za-z0-9])?", domain):
            raise UsageError(f"{domain!r} is not a domain name") from None
        return
    raise UsageError(
        "each cluster gets a subdomain, and an IP address cannot have one",
        cure="Give a domain whose names resolve to this host: --domain clusters.example.net",
    )
