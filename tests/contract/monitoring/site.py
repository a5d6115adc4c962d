"""Real InfluxDB stores with their keepers, and relays as their job ships them, on loopback."""

import json
import os
import socket
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from dataclasses import replace

from bob.keys import MONITORING_PROGRESS, MONITORING_STORES_KEY
from bob.monitoring.database import Database
from bob.monitoring.settings import CERTIFICATE, Settings
from bob.monitoring.store.keeper import COMPLETE, Keeper
from bob.monitoring.store.unit import Unit
from bob.waiting import wait_for
from sidecars.monitoring.api import digest
from sidecars.runtime.files import write_durably
from sidecars.runtime.influx import STORE_NAME, Client, Failed
from tests.contract import certificates
from tests.contract.clients.loopback_agents import free_ports
from tests.scripts import install

PASSWORDS = {user: f"{user}-secret" for user in ("reader", "relay", "collector", "robot")}
WRITER = ("edge", "edge-secret")
SECONDS = 180


class Killable:
    process = None

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None


class Store(Unit, Killable):
    """The unit without systemd."""

    def systemctl(self, *words):
        if words[0] in ("stop", "disable"):
            self.kill()
        elif words[0] == "enable" and not self.process:
            self.process = subprocess.Popen(["influxd", "run", "-config", self.config])


class Relay(Killable):
    def __init__(self, home, ca):
        self.home = home
        self.port, self._health = free_ports(2)
        self.url = f"https://localhost:{self.port}"
        install("sidecars.monitoring.relay", home / "relay.py")
        pem = certificates.bundle("internal", "monitoring.service.consul", "localhost")
        (home / "server.pem").write_text(pem)
        (home / "ca.pem").write_text(ca)
        (home / "passwords.json").write_text(json.dumps(PASSWORDS))

    def start(self):
        environment = os.environ | {
            "NOMAD_TASK_DIR": str(self.home), "NOMAD_SECRETS_DIR": str(self.home),
            "NOMAD_ADDR_api": f"127.0.0.1:{self.port}",
            "NOMAD_ADDR_health": f"127.0.0.1:{self._health}",
        }  # fmt: skip
        argv = [sys.executable, "-I", "-S", self.home / "relay.py", self.home / "buffer"]
        self.process = subprocess.Popen(argv, env=environment)

        def listens():
            assert self.process.poll() is None
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self._health)) == 0

        wait_for(listens, what="the relay", deadline=SECONDS)


class Site:
    def __init__(self, consul, home, stores, relays):
        self.consul = consul
        ca = certificates.ca("internal").certificate.decode()
        secrets = {f"{user}_password": password for user, password in PASSWORDS.items()}
        secrets[CERTIFICATE] = certificates.bundle("internal", STORE_NAME, "localhost")
        self.settings = Settings(ca, secrets, 7, 400, 2**33)
        self.stores = {name: Store(home / name) for name in stores}
        self.addresses = {
            name: f"localhost:{port}"
            for name, port in zip(stores, free_ports(len(stores)), strict=True)
        }
        self.relays = [Relay(home / f"relay{number}", ca) for number in range(relays)]
        self.keepers = {}

    def configure(self, **changes):
        wanted = {
            "stores": self.addresses, "writers": {WRITER[0]: digest(WRITER[1])},
            "buffer_minutes": 120, "buffer_size": 1024, **changes,
        }  # fmt: skip
        self.consul.kv.put(MONITORING_STORES_KEY, json.dumps(wanted["stores"]))
        for number, relay in enumerate(self.relays):
            write_durably(relay.home / "settings.json", json.dumps(wanted))
            service = {"Service": "monitoring", "Port": relay.port}
            node = {"Node": f"relay{number}", "Address": "127.0.0.1", "Service": service}
            self.consul.http.request("PUT", "/v1/catalog/register", body=node)

    def start(self, *names):
        for name in names:
            self.keepers[name] = Keeper(name, self.consul, lambda: self.settings, self.stores[name])

    def kill(self, *names):
        for name in names:
            self.keepers.pop(name, None)
            self.stores[name].kill()

    def until(self, condition):
        """Run the keepers; everything that they have said meanwhile."""
        said = set()

        def reached():
            for keeper in self.keepers.values():
                keeper.step()
                said.add(keeper.said.sentence)
            with suppress(Failed):
                return condition()

        try:
            wait_for(reached, what="the stores", deadline=SECONDS, interval=0.3)
        finally:
            print(said)
        return said

    def settle(self):
        return self.until(
            lambda: all(each.said.sentence == COMPLETE for each in self.keepers.values())
            and all(not self.cursor(name, relay)["lag"]
                    for name in self.keepers for relay in self.relays if relay.process)
        )  # fmt: skip

    def client(self, relay, user="robot"):
        endpoint = self.settings.relay(f"127.0.0.1:{relay.port}")
        return closing(Client(replace(endpoint, user=user, password=PASSWORDS[user])))

    def admin(self, name):
        password = (self.stores[name].data / "admin-password").read_text()
        reader = self.settings.store(self.addresses[name])
        return closing(Client(replace(reader, user="admin", password=password), 300))

    def cursor(self, name, relay):
        with self.client(relay, "reader") as client:
            return client.get("/backlog")["stores"][name]

    def write(self, lines, relay=0, database="bob"):
        with self.client(self.relays[relay]) as client:
            client.write(database, "".join(lines).encode())

    def rows(self, name, query, database="bob"):
        with self.admin(name) as client:
            return client.rows(query, database)

    def database(self):
        """Routed as the load balancer does."""
        found = Database(f"https://{self.addresses['a']}", self.settings.ca, self.settings)
        found.write = Database(self.relays[0].url, self.settings.ca, self.settings).write
        return found


@contextmanager
def running(consul, home, stores="abc", relays=2):
    consul.kv.delete(MONITORING_PROGRESS, recurse=True)
    site = Site(consul, home, stores, relays)
    try:
        site.configure()
        for relay in site.relays:
            relay.start()
        site.start(*stores)
        site.settle()
        yield site
    finally:
        for each in (*site.stores.values(), *site.relays):
            each.kill()
