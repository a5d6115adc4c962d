"""`bob images add`, on a small fake cloud."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.fakes.fake_openstack import FakeOpenStack
from tests.unit.cloud.speaking import said


def add(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], *words: str, code: int = 0
) -> str:
    return said(capsys, "images", "add", *words, code=code)


def test_an_image_is_sent_and_used_also_without_qemu(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str], tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    monkeypatch.setattr("bob.vms.images.has_qemu", lambda: False)
    disk = tmp_path / "ubuntu-24.04-arm64.img"
    disk.write_bytes(b"QFI\xfb" + bytes(5000))
    assert "Added the image ubuntu-24.04-arm64 (qcow2, user ubuntu)." in add(
        cloud, capsys, str(disk)
    )
    assert "image ubuntu-24.04-arm64 already exists" in add(cloud, capsys, str(disk), code=2)
    text = said(capsys, "launch", "--image", "ubuntu-24.04-arm64", code=2)
    assert "for aarch64, but the hosts are x86_64" in text
    assert "its sha256 is" in add(
        cloud, capsys, str(disk), "--name", "other", "--sum", "0" * 64, code=1
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "is empty"),
        (b"\xfd7zXZ\0", "is truncated"),
        (b"<!DOCTYPE html>", "is a web page"),
        (b"hello", "is not a bootable disk"),
    ],
)
def test_what_is_no_disk_is_refused_before_the_cloud_is_asked(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, content: bytes, message: str
) -> None:
    (tmp_path / "disk.img").write_bytes(content)
    assert message in said(capsys, "images", "add", str(tmp_path / "disk.img"), code=2)


def test_an_image_is_fetched_from_an_address(
    cloud: FakeOpenStack, capsys: pytest.CaptureFixture[str]
) -> None:
    missing: Sequence[str] = (f"{cloud.url}/nothing/disk.qcow2",)
    assert "the server returned 404" in add(cloud, capsys, *missing, code=2)
    assert "is not a supported URL" in add(cloud, capsys, "ftp://127.0.0.1/disk", code=2)
