"""A real Ceph with monitors and two OSDs in memory, from the packages of this Debian.

They are unpacked into Bob's cache, not installed: nothing of them starts with this machine.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bob.paths import cache_dir, exclusive
from bob.storage.files import keyring
from bob.storage.record import new_key
from bob.waiting import wait_for

PACKAGES = ("ceph-mon", "ceph-osd", "ceph-common", "python3-rados", "radosgw")
PYTHON = "/usr/bin/python3"
ADDRESS, OTHER = "10.99.0.1", "10.99.0.2"  # of the cluster, and of a host that uses it
SOON = 120.0
GROUPS = 12
ASK = """
import json, os, sys, rados
config, words, data = json.loads(sys.argv[1])
cluster = rados.Rados(conffile=config, name="client.admin")
cluster.connect(timeout=30)
code, out, said = cluster.mon_command(json.dumps(words), data.encode())
sys.stdout.write(out.decode()); sys.stderr.write(said); sys.stdout.flush(); sys.stderr.flush()
os._exit(-code)
"""


def programs() -> Path:
    """Where the packages are unpacked."""
    target = cache_dir() / "ceph-programs"
    cache_dir().mkdir(parents=True, exist_ok=True)
    with exclusive(target.with_suffix(".lock"), seconds=1800):
        if target.exists():
            return target
        archives, new = target.with_suffix(".debs"), target.with_suffix(".new")
        (archives / "partial").mkdir(parents=True, exist_ok=True)
        subprocess.run(
            [
                "apt-get", "install", "--download-only", "--yes", "--no-install-recommends",
                f"-oDir::Cache::archives={archives}", *PACKAGES,
            ],
            check=True, capture_output=True,
        )  # fmt: skip
        for package in archives.glob("*.deb"):
            subprocess.run(["dpkg", "--extract", package, new], check=True)
        new.rename(target)
        shutil.rmtree(archives)
    return target


class SmallCeph:
    """`home` is for all that it writes. Belongs to the network of the thread that makes it."""

    def __init__(self, home: Path, address: str = ADDRESS, monitors: int = 1) -> None:
        self._home, self._address = home, address
        self._monitors = {f"mon{n}": f"[v2:{address}:{3300 + n}/0]" for n in range(monitors)}
        root = programs()
        libraries = root / "usr/lib/x86_64-linux-gnu"
        self.environment = {
            **os.environ,
            "PATH": f"{root}/usr/bin:{os.environ['PATH']}",
            "LD_LIBRARY_PATH": f"{libraries}:{libraries}/ceph:{root}/lib/x86_64-linux-gnu",
            "PYTHONPATH": str(root / "usr/lib/python3/dist-packages"),
        }
        self.config = home / "ceph.conf"
        self.config.write_text(
            f"""[global]
fsid = {uuid.uuid4()}
mon_host = {",".join(self._monitors.values())}
public_addr = {address}
run_dir = {home}
admin_socket =
keyring = {home}/admin
log_to_file = false
log_to_stderr = false
mon_cluster_log_to_file = false
auth_allow_insecure_global_id_reclaim = false
osd_pool_default_size = 1
osd_pool_default_min_size = 1
osd_pool_default_pg_autoscale_mode = off
osd_pool_default_pg_num = 4
osd_crush_chooseleaf_type = 0
osd_objectstore = memstore
memstore_device_bytes = 16G
osd_class_dir = {libraries}/rados-classes
erasure_code_dir = {libraries}/ceph/erasure-code
plugin_dir = {libraries}/ceph
mon_data_avail_crit = 0
"""
        )
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        keys, everything = self._home / "mon.keys", ("--cap", "osd", "allow *")
        self._key(keys, "mon.", "allow *")
        self._key(self._home / "admin", "client.admin", "allow *", *everything)
        for number in range(2):
            (self._home / f"osd{number}").mkdir()
            own = self._home / f"osd{number}" / "keyring"
            self._key(own, f"osd.{number}", "allow profile osd", *everything)
            self._run("ceph-authtool", keys, "--import-keyring", own)
        self._run("ceph-authtool", keys, "--import-keyring", self._home / "admin")
        fsid, map_ = self.config.read_text().split()[3], self._home / "monmap"
        members = (word for each in self._monitors.items() for word in ("--addv", *each))
        self._run("monmaptool", "--create", "--fsid", fsid, *members, map_)
        for name in self._monitors:
            (self._home / name).mkdir()
            mon = ("ceph-mon", "-i", name, "--mon-data", self._home / name)
            self._run(*mon, "--mkfs", "--monmap", map_, "--keyring", keys)
            self._start(name, *mon, "-f")
        for number in range(2):
            data = self._home / f"osd{number}"
            osd = ("ceph-osd", "-i", str(number), "--osd-data", data, "--keyring", data / "keyring")
            self.ask("osd create")
            self._run(*osd, "--mkfs", "--osd-uuid", str(uuid.uuid4()))
            self._start(f"osd{number}", *osd, "-f")
        self.ask("osd pool create", pool="vms", pg_num=GROUPS)
        wait_for(
            lambda: sum(each["up"] for each in self.get("osd dump")["osds"]) == 2,
            what="two OSDs are up", deadline=SOON, interval=0.2,
        )  # fmt: skip

    def serve_s3(self, port: int, user: str, secret: str) -> None:
        keys = f"--access-key={user}", f"--secret={secret}"
        self._run("radosgw-admin", "user", "create", "--uid=bob", "--display-name=Bob", *keys)
        self._start("s3", "radosgw", "-f", f"--rgw-frontends=beast endpoint={self._address}:{port}")

    def stop(self) -> None:
        for process in self._running.values():
            process.kill()
            process.wait()

    def signal(self, name: str, number: signal.Signals) -> None:
        self._running[name].send_signal(number)

    def ask(self, prefix: str, data: str = "", **words: Any) -> str:
        """The monitors' answer to a command."""
        asked = json.dumps([str(self.config), {"prefix": prefix, **words}, data])
        return self._run(PYTHON, "-c", ASK, asked)

    def get(self, prefix: str, **words: Any) -> Any:
        return json.loads(self.ask(prefix, format="json", **words))

    def user(self, name: str) -> Path:
        """The file with the key of one of Bob's users, who gets his rights as Bob gives them."""
        keys = {name: new_key()}
        self.ask("auth import", keyring(keys, rights=True))
        file = self._home / name
        file.write_text(keyring(keys))
        return file

    def _key(self, file: Path, name: str, mon: str, *more: str) -> None:
        create = ("--create-keyring", "--gen-key", "-n", name, "--cap", "mon", mon, *more)
        self._run("ceph-authtool", file, *create)

    def _run(self, *words: str | Path) -> str:
        done = subprocess.run(
            words, env=self.environment | {"CEPH_CONF": str(self.config)}, check=False,
            capture_output=True, text=True, timeout=SOON,
        )  # fmt: skip
        assert done.returncode == 0, f"{words}: {done.stderr[-2000:]}"
        return done.stdout

    def _start(self, name: str, *words: str | Path) -> None:
        self._running[name] = subprocess.Popen(
            words, env=self.environment | {"CEPH_CONF": str(self.config)},
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip


def with_ceph(home: Path, scene: Callable[[SmallCeph], None]) -> None:
    """Run `scene` beside a small Ceph, in the network of this thread."""
    ceph = SmallCeph(home)
    try:
        ceph.start()
        scene(ceph)
    finally:
        ceph.stop()
