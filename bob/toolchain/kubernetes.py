"""Fetches Kubernetes and CoreDNS: upstream's releases, or conda-forge's builds for sandboxes."""

from __future__ import annotations

import shutil
import tarfile
from pathlib import Path

from bob.errors import Permanent
from bob.toolchain import cache
from bob.toolchain.model import Run
from bob.toolchain.sources import conda
from bob.toolchain.sources.release import download

NAME, DEFAULT, SANDBOX, COREDNS = "kubernetes", "1.37.2", "1.34.3", "1.14.7"
CONTROL = "kube-apiserver", "kube-controller-manager", "kube-scheduler"
WORKER = "kubelet", "kube-proxy", "coredns"
UPSTREAM, UPSTREAM_DNS = "https://dl.k8s.io", "https://github.com"
_OLD_COREDNS = "c14c6f4a6aeabacd6fd5e4c29fd0047b008a87aa81bab68f952d202e0ba04ea7"
CONDA = {
    "1.33.4": (
        "hc050d84_0",
        "ff0a429383d27848e73f3dface3fe32c1dfa84c97145ce33e0b68d76778f466a",
        "0e1a2f53cd0f5e893813aec2242a548e6b330f8e564e69bdbe63e2a565ea59f9",
        "1faee3c08e8ca135a2042461f3204e0b5d2df7d7280f2c1dd96b1150d2b99608",
        "57ca988830e37bf769d8e2bca2c9c8cc03d95ce210af40c0805e365548e209eb",
        "88069fef26ece94104a9bbd245bd70835756d3a37d890e21002c20b76fe3cf27",
        _OLD_COREDNS,
    ),
    SANDBOX: (
        "h6950dcc_0",
        "05062aeefc3ba1cd7cf8cbd5c8a69f03655f3b034c35a61f3e2fddc20993e5bb",
        "ad5d27036dbfc02ba7b512ff7e3b924e38702a2366ca0dc2628de195ef8d77d9",
        "2a1ceda5d5bb23ff2c63c7a0fbd955bb5d4efa7446a0bf7170fbd07db63d86fa",
        "2ad870ad8534b0060053fae12b24bd7983ca093ab445e1f8effb52b5cf0690d7",
        "0ce1b5dd2ecfbd9f83086f74545a3d4289d636254c23969f3ca88b5b7fe48558",
        _OLD_COREDNS,
    ),
}
"""The build of each version on conda-forge, and the checksums of `CONTROL` and `WORKER`."""


def pinned(version: str) -> dict[str, str]:
    """Return the checksums of a version from conda-forge, or {} for any other."""
    return dict(zip((*CONTROL, *WORKER), CONDA.get(version, ())[1:], strict=False))


def fetch(version: str, work: Path, run: Run, mirror: str = "") -> dict[str, Path]:
    """Download and verify the programs. A `mirror` serves the paths of both upstream sites."""
    if sums := pinned(version):
        specs = [f"kubernetes-{each}={version}={CONDA[version][0]}" for each in ("server", "node")]
        place = conda.install(NAME, [*specs, "coredns=1.8.4=ha8f183a_0"], work, run)
        return {name: _checked(place / name, expected) for name, expected in sums.items()}

    def verified(url: str) -> Path:
        file, published = work / url.rpartition("/")[2], work / "sha256"
        download(f"{url}.sha256", published, NAME, run)
        download(url, file, NAME, run)
        return _checked(file, published.read_text(errors="replace")[:64])

    base = f"{mirror or UPSTREAM}/release/v{version}/bin/linux/amd64"
    found = {name: verified(f"{base}/{name}") for name in (*CONTROL, *WORKER) if name != "coredns"}
    base = f"{mirror or UPSTREAM_DNS}/coredns/coredns/releases/download/v{COREDNS}"
    with tarfile.open(verified(f"{base}/coredns_{COREDNS}_linux_amd64.tgz")) as archive:
        if "coredns" not in archive.getnames() or not (source := archive.extractfile("coredns")):
            raise Permanent("CoreDNS's archive lacks its program", cure="Check the mirror.")
        with (work / "coredns").open("wb") as sink:
            shutil.copyfileobj(source, sink)
    return found | {"coredns": work / "coredns"}


def _checked(file: Path, expected: str) -> Path:
    if (actual := cache.sha256_of(file)) != expected:
        what = f"{file.name} has the SHA-256 {actual}, expected {expected!r}"
        raise Permanent(what, cure="Nothing was installed. Check the mirror.")
    return file
