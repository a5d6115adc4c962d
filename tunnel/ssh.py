"""A cluster's record of a manager, and the OpenSSH client that connects to it."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tunnel.decide import ENDED, Broken, explain
from tunnel.invitation import GENTLY, KEY_BYTES, Invitation, key_file, public_line, read

SSH_SECONDS = 15.0  # timeout for one-shot ssh commands
PROXY = Broken("haproxy", "", "On the manager: bob tunnel status. On the cluster: bob status.")


@dataclass(frozen=True)
class Manager:
    """A manager that may reach this cluster: its invitation and two private keys.

    `key` is the cluster's own key for this manager; `login` is the invitation's.
    """

    invitation: Invitation
    key: bytes
    login: bytes

    @property
    def label(self) -> str:
        """The manager's identifier in Consul, derived from its address and port."""
        where = f"{self.invitation.address}-{self.invitation.port}"
        return re.sub(r"[^a-z0-9]+", "-", where.lower())

    @property
    def service(self) -> str:
        """The name of the tunnel's Consul service."""
        return f"tunnel-{self.label}"

    def dump(self) -> dict[str, str]:
        """Serialize the manager for storage in the service's secret."""
        keys = {name: base64.b64encode(getattr(self, name)).decode() for name in ("key", "login")}
        return {"invitation": str(self.invitation), **keys}


def load_managers(text: str) -> dict[str, Manager]:
    """Parse the stored managers, keyed by label. Raises a `ValueError` that leaks no secrets."""
    try:
        found = [
            Manager(read(one["invitation"]), *(base64.b64decode(one[k]) for k in ("key", "login")))
            for one in json.loads(text or "[]")
        ]
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(f"cannot read the list of managers: {type(error).__name__}") from None
    return {manager.label: manager for manager in found}


class Ssh:
    """The ssh process for one manager. Secrets go in private files, never in arguments."""

    def __init__(self, manager: Manager, entry: str, folder: Path) -> None:
        self._to = manager.invitation
        self._manager = manager
        self._entry = entry
        # Hash the label, because socket paths must be short.
        self._folder = folder / hashlib.sha256(manager.label.encode()).hexdigest()[:12]
        self._socket = self._folder / "s"
        self._process: subprocess.Popen[bytes] | None = None
        self.started = self.heard = 0.0
        self.runs = self.stands = False
        self.broken: Broken | None = None
        """The current fault or, unless `runs`, why ssh exited; None then means reconnect now."""

    def _argv(self, key: str, *more: str) -> list[str]:
        options = {
            "BatchMode": "yes",
            "IdentitiesOnly": "yes",
            "IdentityAgent": "none",
            "PreferredAuthentications": "publickey",
            "StrictHostKeyChecking": "yes",
            "HostKeyAlias": "manager",
            "HostKeyAlgorithms": "ssh-ed25519",
            "UserKnownHostsFile": str(self._folder / "known_hosts"),
            "GlobalKnownHostsFile": "/dev/null",
            "UpdateHostKeys": "no",
            "ConnectTimeout": "4",
            "ServerAliveInterval": "3",
            "ServerAliveCountMax": "3",
            "ExitOnForwardFailure": "yes",
            "LogLevel": "ERROR",
        }
        words = [word for name, value in options.items() for word in ("-o", f"{name}={value}")]
        where = ["-p", str(self._to.port), "-l", self._to.user, self._to.address]
        return ["ssh", "-F", "none", "-T", "-i", str(self._folder / key), *words, *more, *where]

    def prepare(self) -> None:
        """Write ssh's key and known_hosts files."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        texts = {
            "known_hosts": f"manager {public_line(self._to.host_key)}\n",
            "key": key_file(self._manager.key),
            "login": key_file(self._manager.login),
        }
        for name, text in texts.items():
            file = self._folder / name
            file.unlink(missing_ok=True)
            with os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as out:
                out.write(text)

    def connect(self, *, gently: bool = False) -> None:
        """Start connecting in the background; failures appear in `broken`.

        With `gently`, do not displace another node that holds the port.
        """
        self.prepare()
        self._socket.unlink(missing_ok=True)
        self.stands, self.broken = False, None
        self.started = self.heard = time.monotonic()
        self._process = subprocess.Popen(
            [
                *self._argv("key", "-M", "-S", str(self._socket), "-o", "ControlPersist=no"),
                *([GENTLY] if gently else []),
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        self.runs = True
        threading.Thread(target=self._follow, args=(self._process,), daemon=True).start()

    def _follow(self, process: subprocess.Popen[bytes]) -> None:
        """Handle the manager's messages until the connection closes."""
        refused = ""
        for line in process.stdout or ():
            self.heard = time.monotonic()
            try:
                said: Mapping[str, Any] = json.loads(line)
            except ValueError:
                continue
            if said.get("ready"):
                self.broken = self._forward()
                self.stands = self.broken is None
                if not self.stands:
                    process.terminate()
            elif "refused" in said:
                refused = str(said["refused"])[:200]
            elif self.stands:
                why = str(said.get("broken") or "")[:200]
                self.broken = PROXY._replace(what=why) if why else None
        errors = process.stderr.read().decode(errors="replace") if process.stderr else ""
        process.wait()
        if process is self._process:
            if refused:
                cure = "See bob tunnel status on the manager's host."
                self.broken = Broken("forwarding", refused, cure)
            elif self.stands:
                self.broken = ENDED
            elif self.broken is None:
                self.broken = explain(errors)
                if self.broken.part == "login":
                    self.broken = self._join()
            self.runs = self.stands = False

    def _forward(self) -> Broken | None:
        """Request the remote port forward. Returns the failure, if any."""
        to = f"127.0.0.1:{self._to.forward}:{self._entry}"
        argv = self._argv("key", "-S", str(self._socket), "-O", "forward", "-R", to)
        return self._once(argv)

    def _join(self) -> Broken | None:
        """Register our key with the manager, using the invitation's login. Returns any failure."""
        argv, key = self._argv("login"), public_line(self._manager.key[KEY_BYTES:])
        try:
            done = subprocess.run(
                argv,
                input=f"{key}\n".encode(),
                capture_output=True,
                timeout=SSH_SECONDS,
                check=False,
            )
            said = json.loads(done.stdout or b"{}")
        except (subprocess.TimeoutExpired, ValueError):
            return explain("timed out")
        if said.get("joined"):
            return None
        if refused := said.get("refused"):
            return explain("Permission denied")._replace(what=str(refused)[:200])
        return explain(done.stderr.decode(errors="replace"))

    def _once(self, argv: list[str]) -> Broken | None:
        try:
            done = subprocess.run(argv, capture_output=True, timeout=SSH_SECONDS, check=False)
        except subprocess.TimeoutExpired:
            return explain("timed out")
        return explain(done.stderr.decode(errors="replace")) if done.returncode else None

    def end(self) -> None:
        """Close the connection, if there is one."""
        process, self._process = self._process, None
        self.runs = self.stands = False
        if process and process.poll() is None:
            process.kill()  # a hung connection would not shut down cleanly
            process.wait()
