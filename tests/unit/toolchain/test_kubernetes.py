"""Kubernetes from a mirror of upstream's downloads."""

import hashlib
import io
import tarfile

import pytest

from bob.errors import Permanent
from bob.toolchain import kubernetes
from bob.toolchain.kubernetes import COREDNS, DEFAULT
from tests.unit.toolchain.vendor_site import body

BASE = f"/mirror/release/v{DEFAULT}/bin/linux/amd64"
DNS = f"/mirror/coredns/coredns/releases/download/v{COREDNS}/coredns_{COREDNS}_linux_amd64.tgz"


def test_each_program_must_match_its_published_checksum(site, run, tmp_path):
    wanted = {name: name.encode() for name in (*kubernetes.CONTROL, *kubernetes.WORKER)}
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w:gz") as archive:
        (entry := tarfile.TarInfo("coredns")).size = len(wanted["coredns"])
        archive.addfile(entry, io.BytesIO(wanted["coredns"]))
    for path, content in {
        DNS: packed.getvalue(),
        **{f"{BASE}/{n}": e for n, e in wanted.items()},
    }.items():
        site.answers[path] = [body(content)]
        site.answers[f"{path}.sha256"] = [body(hashlib.sha256(content).hexdigest().encode())]
    found = kubernetes.fetch(DEFAULT, tmp_path, run, site.address)
    assert {name: file.read_bytes() for name, file in found.items()} == wanted
    site.answers[f"{BASE}/kubelet"] = [body(b"another")]
    with pytest.raises(Permanent, match="kubelet has the SHA-256"):
        kubernetes.fetch(DEFAULT, tmp_path, run, site.address)
