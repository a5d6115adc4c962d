"""What Nova's requests for files on other hosts become."""

from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from sidecars.compute import hypervisor, remotefs, units


class Refused(Exception):
    def __init__(self, description: str) -> None:
        super().__init__(description)


@pytest.fixture
def nova(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> SimpleNamespace:
    ran: list[tuple[str, ...]] = []
    libvirt = SimpleNamespace(images_type="default", live_migration_uri="tls://%s/system")
    programs = SimpleNamespace(
        execute=lambda *words: ran.append(words[3:]), ProcessExecutionError=Refused
    )
    conf = SimpleNamespace(CONF=SimpleNamespace(libvirt=libvirt))
    monkeypatch.setitem(sys.modules, "nova.conf", conf)
    monkeypatch.setitem(sys.modules, "oslo_concurrency.processutils", programs)
    monkeypatch.setattr(remotefs, "CEPH_CONFIG", tmp_path / "ceph.conf")
    return SimpleNamespace(ran=ran, libvirt=libvirt)


def test_a_copy_goes_in_either_direction(nova: SimpleNamespace) -> None:
    remotefs.Driver().copy_file("/a/disk", "10.0.0.2:/b/disk", compression=True)
    remotefs.Driver().copy_file("10.0.0.2:/a/base", "/b/base", compression=False)
    assert nova.ran == [
        ("tls://10.0.0.2/system", "push", "/a/disk", "/b/disk"),
        ("tls://10.0.0.2/system", "pull", "/a/base", "/b/base"),
    ]


@pytest.mark.parametrize(("ceph", "disks"), [("\n", "default"), ("fsid = 1", "rbd")])
def test_a_vm_moves_between_hosts_with_the_same_storage(
    nova: SimpleNamespace, ceph: str, disks: str
) -> None:
    remotefs.CEPH_CONFIG.write_text(ceph)
    nova.libvirt.images_type = disks
    remotefs.Driver().create_dir("n2", "/vm")
    assert nova.ran == [("tls://n2/system", "mkdir", "/vm")]


def test_a_vm_with_local_disks_does_not_move_to_ceph(nova: SimpleNamespace) -> None:
    remotefs.CEPH_CONFIG.write_text("fsid = 1")
    with pytest.raises(Refused, match="without its data"):
        remotefs.Driver().create_dir("n2", "/vm")
    assert nova.ran == []


def test_nova_gets_a_private_copy_of_each_renewed_certificate(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    assert hypervisor.NOVA_PKI.parent == units.CONFIG
    for name in ("CERTIFICATES", "PKI", "NOVA_PKI"):
        monkeypatch.setattr(hypervisor, name, tmp_path / name)
    hypervisor.CERTIFICATES.mkdir()
    for issue in ("first", "renewed"):
        for name in ("ca", "agent", "agent-key"):
            (hypervisor.CERTIFICATES / f"{name}.pem").write_text(f"{issue} {name}")
        hypervisor.link_certificates()
        key = hypervisor.NOVA_PKI / "clientkey.pem"
        assert (key.read_text(), key.stat().st_mode & 0o777) == (f"{issue} agent-key", 0o600)
