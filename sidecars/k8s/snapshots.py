"""A replica's part in backups and restores of etcd."""

from __future__ import annotations

import gzip
import hashlib
import shutil
import ssl
from collections.abc import Iterable
from pathlib import Path
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from sidecars.k8s.local import LONG_SECONDS
from sidecars.k8s.records import CIPHER, Orders
from sidecars.runtime.files import replacing, write_durably
from sidecars.runtime.process import run


def save(chunks: Iterable[bytes], target: Path) -> None:
    """Compress a snapshot, which ends with its checksum. Raises `OSError` unless that matches."""
    checksum, last = hashlib.sha256(), b""
    with replacing(target, 0o600) as file, gzip.GzipFile("", "wb", 1, file) as packed:
        for chunk in chunks:
            checksum.update(last)
            packed.write(last := chunk)
        if checksum.digest() != last:
            raise OSError("the snapshot does not match its checksum")


def fetch(orders: Orders, target: Path, key: Path) -> None:
    """Download the snapshot that a restore has staged. `key` is a scratch file in memory."""
    login, sealed, packed = orders.login, target.with_suffix(".sealed"), target.with_suffix(".gz")
    url = f"{login['endpoints']['image']}/images/{orders.snapshot}/file"
    trust = HTTPSHandler(context=ssl.create_default_context(cadata=login["ca"] or None))
    request = Request(url, headers={"X-Auth-Token": login["token"]})  # noqa: S310 - from Keystone
    try:
        opener = build_opener(trust, ProxyHandler({}))
        with opener.open(request, timeout=LONG_SECONDS) as source, sealed.open("wb") as sink:
            shutil.copyfileobj(source, sink)
        write_durably(key, orders.secrets["snapshot"], 0o600)
        run(*CIPHER, "-d", "-pass", f"file:{key}", "-in", str(sealed), "-out", str(packed))
        run("gunzip", "--force", str(packed))
    finally:
        for each in (key, sealed, packed):
            each.unlink(missing_ok=True)
