"""The relay's daemon: relay.py DIRECTORY [USER].

It reads server.pem, ca.pem and passwords.json from the task's secrets, then drops to USER. The
task's settings.json may change at any time.
"""

from __future__ import annotations

import json
import os
import pwd
import ssl
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from sidecars.monitoring import prometheus
from sidecars.monitoring.api import DATABASES, Server, digest
from sidecars.monitoring.buffer import Buffer
from sidecars.monitoring.sender import Sender
from sidecars.runtime import influx, settings
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.influx import Client, Endpoint, Failed


class Relay(Daemon):
    """The relay daemon. Each cycle applies the settings and trims the buffer."""

    interval = 2.0

    def __init__(self, directory: Path, user: str = "") -> None:
        super().__init__(settings.address_of("health"))
        secrets = settings.secrets_directory()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(secrets / "server.pem")
        self._ca = (secrets / "ca.pem").read_text()
        self._passwords: dict[str, str] = settings.load(secrets / "passwords.json", dict)
        self._directory = directory
        os.chdir(os.environ["NOMAD_TASK_DIR"])  # only root can traverse its parents
        os.umask(0o077)
        directory.mkdir(exist_ok=True)
        if user:
            _drop_privileges(user, directory)
        self.buffer = Buffer(directory, 0)
        self.logins: Mapping[str, str] = {}
        self._senders: Mapping[str, Sender] = {}
        self._exporting = threading.Lock()
        self.cycle()
        server = Server(settings.address_of("api"), tls, self)
        threading.Thread(target=server.serve_forever, args=(3600,), daemon=True).start()

    def cycle(self) -> None:
        wanted = json.loads(Path("settings.json").read_bytes())
        self.logins = wanted["writers"] | {u: digest(self._passwords[u]) for u in DATABASES}
        self.buffer.limit = wanted["buffer_size"] * 2**20
        if wanted["stores"]:  # never forget the cursors because of a missing key
            self._replicate_to(wanted["stores"])
        self.buffer.trim(time.time() - 60 * wanted["buffer_minutes"])

    def health(self, path: str) -> tuple[int, str]:
        if not influx.has_room(self._directory):
            return 503, "its disk is nearly full"
        return super().health(path) if self._senders else (503, "it knows no store yet")

    def status(self) -> dict[str, Any]:
        """Return `Buffer.status` plus the number of rejected batches."""
        rejected = max((sender.rejected for sender in self._senders.values()), default=0)
        return self.buffer.status(time.time()) | {"rejected": rejected}

    def export(self) -> str:
        """Export metrics from the least lagging store that responds. Raises `Failed`."""
        stores, senders = self.status()["stores"], self._senders
        failure, password = Failed("there is no store"), self._passwords[influx.READER]
        for name in sorted(stores.keys() & senders.keys(), key=lambda each: stores[each]["lag"]):
            endpoint = replace(senders[name].endpoint, user=influx.READER, password=password)
            try:
                with self._exporting, closing(Client(endpoint)) as client:
                    return prometheus.export(client)
            except Failed as error:
                failure = error
        raise failure

    def _replicate_to(self, stores: Mapping[str, str]) -> None:
        self.buffer.follow(stores)
        senders = dict(self._senders)
        for name, sender in self._senders.items():
            if stores.get(name) != sender.endpoint.address or not sender.is_alive():
                senders.pop(name).stop.set()
        for name in stores.keys() - senders.keys():
            login = influx.RELAY, self._passwords[influx.RELAY]
            endpoint = Endpoint(stores[name], influx.STORE_NAME, self._ca, *login)
            senders[name] = Sender(self.buffer, name, endpoint)
            senders[name].start()
        self._senders = senders


def _drop_privileges(user: str, directory: Path) -> None:
    account = pwd.getpwnam(user)
    os.chown(directory, account.pw_uid, account.pw_gid)
    os.setgroups([])
    os.setgid(account.pw_gid)
    os.setuid(account.pw_uid)


if __name__ == "__main__":
    serve(lambda: Relay(Path(sys.argv[1]), *sys.argv[2:]))
