"""InfluxDB's files and systemd unit on this host."""

from __future__ import annotations

import os
import pwd
import secrets
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from bob.clients.consul import Consul
from bob.errors import Temporary
from bob.machine import programs
from bob.provision.agents import (
    CONFIG_ROOT,
    DATA_ROOT,
    LOOPBACK,
    STORE_SERVICE,
    STORE_UNIT,
    UNIT_DIR,
)
from bob.provision.rendering import render
from bob.waiting import wait_for
from sidecars.runtime.files import write_durably, write_if_changed
from sidecars.runtime.influx import STORE_NAME, Client, Endpoint, Failed

USER, ADMIN = "influxdb", "admin"
START_SECONDS = 60.0


class Unit:
    """Manages the local InfluxDB service. Methods raise `BobError` or `OSError`."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.data = root / DATA_ROOT.relative_to("/") / "influxdb"
        self.config = root / CONFIG_ROOT.relative_to("/") / STORE_UNIT / "influxdb.conf"
        self._file = root / UNIT_DIR.relative_to("/") / f"{STORE_UNIT}.service"

    @property
    def installed(self) -> bool:
        """Whether the unit exists."""
        return self._file.exists()

    @property
    def initialized(self) -> bool:
        """Whether the store's admin user has been created."""
        return (self.data / "meta/initialized").exists() and (self.data / "meta/meta.db").exists()

    def ensure(self, address: str, certificate: str, ca: str) -> Endpoint:
        """Run the store at HOST:PORT and return its admin login, which never leaves the host."""
        try:
            account = pwd.getpwnam(USER)
        except KeyError:
            raise Temporary("InfluxDB is not installed; run: bob deploy monitoring") from None
        for directory in (self.data, self.config.parent):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            os.chown(directory, account.pw_uid, account.pw_gid)
        owner, secret = (account.pw_uid, account.pw_gid), self.data / "admin-password"
        if not secret.exists():
            write_durably(secret, secrets.token_hex(16), 0o600)
        admin = Endpoint(address, STORE_NAME, ca, ADMIN, secret.read_text())
        if not self.initialized:  # use loopback: any client can create the first admin
            local = replace(admin, address=f"{LOOPBACK}:{address.rpartition(':')[2]}")
            self._start(local.address, certificate, owner)
            _query(
                local, f"CREATE USER {ADMIN} WITH PASSWORD '{admin.password}' WITH ALL PRIVILEGES"
            )
            write_durably(self.data / "meta/initialized", "")
        self._start(address, certificate, owner)
        _query(admin, "SHOW USERS")
        return admin

    def remove(self, consul: Consul) -> None:
        """Deregister and stop the store. Its data stays."""
        if self.installed:
            consul.agent.deregister_service(STORE_SERVICE)
            self.systemctl("disable", "--now", STORE_UNIT)
            self.config.with_name("server.pem").unlink(missing_ok=True)
            self._file.unlink()
            self.systemctl("daemon-reload")

    def systemctl(self, *words: str) -> None:
        """Run systemctl."""
        programs.run("systemctl", *words, seconds=START_SECONDS)

    def _start(self, address: str, certificate: str, owner: tuple[int, int]) -> None:
        pem = self.config.with_name("server.pem")
        config = render("influxdb.conf.j2", data=self.data, address=address, certificate=pem)
        unit = render("influxdb.service.j2", user=USER, config_file=self.config)
        files = {pem: certificate, self.config: config, self._file: unit}
        if any(not file.exists() or file.read_text() != text for file, text in files.items()):
            if self.installed:  # first, so that it never runs with outdated files
                self.systemctl("stop", STORE_UNIT)
            write_if_changed(pem, certificate, 0o600, owner)
            write_if_changed(self.config, config)
            self._file.parent.mkdir(parents=True, exist_ok=True)
            write_if_changed(self._file, unit)
        self.systemctl("enable", "--now", STORE_UNIT)


def _query(endpoint: Endpoint, statement: str) -> None:
    """Run a statement, waiting for the store to start if necessary."""

    def answered() -> bool:
        try:
            with closing(Client(endpoint)) as client:
                client.query(statement)
        except Failed as error:
            if error.status:
                raise
            return False
        return True

    what = f"InfluxDB to start (journalctl -u {STORE_UNIT})"
    wait_for(answered, what=what, deadline=START_SECONDS, interval=0.3)
