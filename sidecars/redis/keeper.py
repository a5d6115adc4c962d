"""Runs next to a Redis server and makes sure that the service has a master.

Sentinels fail over when the master fails. They cannot if they have never met, as after a power cut
that the master's host does not return from. The keeper then promotes the running server with the
newest data, under a Consul lock.
"""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import NamedTuple

from sidecars.redis.decide import Observation, choose, decide
from sidecars.redis.peers import WRITE_AGE, Peers
from sidecars.runtime.consul import Consul, Unreachable
from sidecars.runtime.daemon import Daemon
from sidecars.runtime.log import StateLog
from sidecars.runtime.settings import address_of, secrets_directory, token_in

EPOCH_ATTEMPTS = 10
PREFIX, KEY = "redis/", "master"
LOST_SECONDS = 120.0  # how long an empty server waits for one with data to return
STALE_SECONDS = 30.0  # how long a replica without a master stays healthy


class Appointed(NamedTuple):
    """The last master that a keeper promoted, and the config epoch for the sentinels."""

    address: str = ""
    epoch: int = 0


def local_consul() -> Consul:
    """Return a client for this host's Consul agent."""
    address = os.environ.get("CONSUL_ADDRESS", "127.0.0.1:8500")
    token = token_in(secrets_directory() / "kolla/consul_token")
    return Consul(f"http://{address}", token, PREFIX)


def appointed(consul: Consul) -> Appointed:
    """Read the last promoted master from Consul. Raises `Unreachable`."""
    found = consul.call("GET", f"kv/{PREFIX}{KEY}?raw")
    try:
        return Appointed(str(found["address"]), int(found["epoch"])) if found else Appointed()
    except (ValueError, KeyError, TypeError) as error:
        raise Unreachable(f"{PREFIX}{KEY} in Consul: {error!r}") from error


def epoch_of(address: str) -> int:
    """Return the epoch in which a keeper promoted this master; 0 if sentinels elected it."""
    for _ in range(EPOCH_ATTEMPTS):
        try:
            found = appointed(local_consul())
        except Unreachable:
            time.sleep(1.0)
        else:
            return found.epoch if found.address == address else 0
    return 0


class Keeper(Daemon):
    """Keeps the local server attached to a master, promoting one if necessary.

    Removes the file `loading` once the server has loaded its data.
    """

    def __init__(self, peers: Peers, loading: Path) -> None:
        super().__init__(address_of("state"))
        self._peers, self._loading = peers, loading
        self._consul, self._log = local_consul(), StateLog()
        self._synced = self._agreed = time.monotonic()
        self._served = False

    def cycle(self) -> None:
        try:
            self._act(self._observe())
        except (OSError, Unreachable, ValueError, TypeError) as error:
            self._log(f"retrying: {error}")

    def health(self, path: str) -> tuple[int, str]:
        """Check that the server is master (/master), responds (/alive) or has data (/serves)."""
        peers = self._peers
        if path == "/master":
            passes = peers.is_master(peers.me)
        elif path == "/alive":
            passes = bool(peers.ask(peers.me, peers.port, "ROLE"))
        else:
            passes = self._served and time.monotonic() - self._synced < STALE_SECONDS
        return (200 if passes else 503), ""

    def _observe(self) -> Observation:
        peers = self._peers
        now, me, choosing = time.monotonic(), peers.look(peers.me), False
        source = peers.me if me and me.master else me.of if me else ""
        if me and me.linked and peers.is_master(source):  # a link outlives its master by a minute
            self._synced, self._served, master = now, True, source
        else:
            votes = peers.votes()
            master, choosing = peers.master(votes), bool(votes)
        if me and me.data:
            self._loading.unlink(missing_ok=True)
        if not master or peers.named(peers.me) in ("", master):
            self._agreed = now
        return Observation(me, master, now - self._synced, choosing, now - self._agreed)

    def _act(self, seen: Observation) -> None:
        peers = self._peers
        match decide(seen, peers.failover_seconds):
            case "mark":
                peers.ask(peers.me, peers.port, "EVAL", WRITE_AGE, "0", str(int(time.time())))
            case "follow":
                self._log(f"{seen.master} is the master")
                peers.ask(peers.me, peers.port, "REPLICAOF", seen.master, str(peers.port))
            case "appoint":
                self._log(self._appoint(seen.lost))
            case "renew":
                self._log(f"restarting the sentinel: it does not name the master {seen.master}")
                peers.ask(peers.me, peers.sentinel_port, "SHUTDOWN")
                self._agreed = time.monotonic()

    def _appoint(self, lost: float) -> str:
        """Promote the best running server unless another keeper is doing so; return a log line."""
        peers, consul = self._peers, self._consul
        if sum(peers.look(host) is not None for host in peers.hosts) < peers.majority:
            return f"waiting for {peers.majority} of {peers.size} servers"
        before = appointed(consul)
        lock = {"Name": f"{PREFIX}{KEY}", "TTL": "30s", "LockDelay": "1s"}
        session = consul.call("PUT", "session/create", lock)["ID"]
        try:
            if not consul.take(KEY, json.dumps(before._asdict()).encode(), session):
                return "another instance is choosing the master"
            if found := peers.master():
                return f"{found} is the master"
            running = [server for server in map(peers.look, peers.hosts) if server]
            best = choose(running, peers.majority)
            if best is None:
                return "waiting for a server to load its data"
            known = best.data != (0, 0) or not before.address
            if not known and len(running) < peers.size and lost < LOST_SECONDS:
                return "no running server has the data; waiting for one that does"
            now = Appointed(best.host, max(int(time.time()), before.epoch + 1))
            if not consul.take(KEY, json.dumps(now._asdict()).encode(), session):
                return "lost the lock"
            peers.ask(best.host, peers.port, "REPLICAOF", "NO", "ONE")
            return f"promoted {best.host} to master"
        finally:
            consul.call("PUT", f"session/destroy/{session}")
