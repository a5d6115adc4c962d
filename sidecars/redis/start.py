"""Starts Redis or Sentinel with a fresh configuration: an old one would name a former master.

A server that finds no master refuses writes until the keeper or the sentinels promote one.

    start.py redis | sentinel
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from sidecars.redis import keeper
from sidecars.redis.peers import NAME, Peers
from sidecars.runtime.daemon import serve
from sidecars.runtime.files import write_durably
from sidecars.runtime.settings import InvalidSettings

DATA = Path(os.environ.get("REDIS_FOLDER", "/var/lib/redis"))
LOADING = "reading"  # this file exists from a server's start until it has loaded its data
FILES = "appendonlydir"
NO_MASTER = "127.0.0.1 1"  # a replica of this address refuses writes
WAIT_SECONDS = 600.0


def other_master(peers: Peers) -> str:
    """Return the current master, or "".

    Sentinels that still name this host get time to fail over, because the replica that they promote
    has the latest writes.
    """
    deadline = time.monotonic() + peers.failover_seconds
    while not (found := peers.master()) and time.monotonic() < deadline:
        if peers.me not in [peers.named(host) for host in peers.hosts if host != peers.me]:
            break
        time.sleep(0.5)
    return found


def repair(data: Path) -> None:
    """Truncate an append-only file that a power cut tore, if the last start failed to load it.

    A file beyond repair is set aside: the server starts empty and replicates from the others.
    """
    if (data / LOADING).exists() and (data / FILES).exists():
        command = ["redis-check-aof", "--fix", str(data / FILES / "appendonly.aof.manifest")]
        if subprocess.run(command, input=b"y\n", timeout=WAIT_SECONDS, check=False).returncode:
            shutil.rmtree(data / "damaged", ignore_errors=True)
            (data / FILES).rename(data / "damaged")
    (data / LOADING).touch()


def server_config(peers: Peers, data: Path | None) -> list[str]:
    """Return the lines of redis.conf. Without a `data` directory nothing is persisted."""
    master = other_master(peers)
    return [
        f"bind {peers.me}",
        f"port {peers.port}",
        f"requirepass {peers.password}",
        f"masterauth {peers.password}",
        f"replica-announce-ip {peers.me}",
        f"replicaof {f'{master} {peers.port}' if master else NO_MASTER}",
        f"min-replicas-to-write {peers.replicas}",
        # About as long as the sentinels wait before a failover.
        f"min-replicas-max-lag {peers.down_after // 1000 + 3}",
        f"maxmemory {peers.memory}mb",
        "maxmemory-policy allkeys-lru",
        f"appendonly {'yes' if data else 'no'}",
        "auto-aof-rewrite-min-size 16mb",
        'save ""',
        # By default a new replica waits 5 s, and a rolling update would replace the master first.
        "repl-diskless-sync-delay 0",
        f"dir {data or tempfile.gettempdir()}",
    ]


def sentinel_config(peers: Peers) -> list[str]:
    """Wait for a master, then return the lines of sentinel.conf."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not (master := peers.master()):
        if time.monotonic() > deadline:
            sys.exit(f"no master after {WAIT_SECONDS:.0f} s")
        time.sleep(0.5)
    return [
        f"bind {peers.me}",
        f"port {peers.sentinel_port}",
        f"requirepass {peers.password}",
        f"sentinel announce-ip {peers.me}",
        f"sentinel sentinel-pass {peers.password}",
        # Stable across restarts, or dead sentinels would add up until there is no majority.
        f"sentinel myid {hashlib.sha1(peers.me.encode(), usedforsecurity=False).hexdigest()}",
        f"sentinel monitor {NAME} {master} {peers.port} {peers.majority}",
        # The higher epoch overrides a former master that other sentinels remember.
        f"sentinel config-epoch {NAME} {keeper.epoch_of(master)}",
        f"sentinel auth-pass {NAME} {peers.password}",
        f"sentinel down-after-milliseconds {NAME} {peers.down_after}",
        f"sentinel failover-timeout {NAME} 10000",
        f"dir {tempfile.gettempdir()}",
    ]


def main(role: str) -> None:
    """Replace this process with redis-server. A server gets its keeper as a child."""
    peers = Peers.read()
    if role == "sentinel":
        lines, options = sentinel_config(peers), ["--sentinel"]
    else:
        # An operator's own redis.json may not make the directory writable.
        data = DATA if os.access(DATA, os.W_OK) else None
        lines, options = server_config(peers, data), []
        if data:
            repair(data)
        if os.fork() == 0:
            serve(lambda: keeper.Keeper(peers, DATA / LOADING))
    config = Path(tempfile.gettempdir(), f"{role}.conf")
    write_durably(config, "\n".join(lines) + "\n", 0o600)
    os.execvp("redis-server", ["redis-server", str(config), *options])  # noqa: S606


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except InvalidSettings as error:
        sys.exit(f"invalid settings: {error}")
