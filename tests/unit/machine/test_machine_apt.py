from __future__ import annotations

import base64
from pathlib import Path

import pytest

from bob.errors import PreflightRefused
from bob.machine import apt

ONE_LINE = """\
# deb http://commented.example/debian bookworm main
deb [arch=amd64 signed-by=/k.gpg] https://other.example/apt vendor main
deb http://security.example/debian-security bookworm-security main
deb [signed-by=/k.gpg] http://mirror.example/debian/ bookworm main contrib
"""
DEB822 = """\
Types: deb
# a comment
URIs: http://mirror.example/debian
Suites: bookworm bookworm-updates
Components: main

Types: deb
URIs: http://security.example/debian-security
Suites: bookworm-security
Components: main
"""
MIRROR = "http://mirror.example/debian"


@pytest.mark.parametrize("text", [ONE_LINE, DEB822])
def test_the_mirror_is_the_source_that_carries_a_release(text: str) -> None:
    assert apt.find_mirror([text]) == MIRROR


@pytest.mark.parametrize(
    "text",
    [
        "",
        "deb http://archive.example/ubuntu noble main",
        "deb-src http://mirror.example/debian bookworm main",
        "deb http://mirror.example/debian bookworm contrib",
        DEB822.replace("Types: deb\n#", "Enabled: no\nTypes: deb\n#"),
        DEB822.replace("Types: deb\n", "Types: deb-src\n"),
    ],
)
def test_other_sources_are_not_a_debian_mirror(text: str) -> None:
    assert apt.find_mirror([text]) is None


def test_the_files_of_the_machine_are_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(apt.MIRROR_VARIABLE, raising=False)
    (tmp_path / "sources.list.d").mkdir()
    (tmp_path / "sources.list.d" / "debian.sources").write_text(DEB822)
    assert apt.mirror(tmp_path) == MIRROR


@pytest.mark.parametrize("text", [ONE_LINE, DEB822])
def test_a_sources_list_has_the_security_updates_that_the_machine_gets(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    monkeypatch.delenv(apt.MIRROR_VARIABLE, raising=False)
    (tmp_path / "sources.list.d").mkdir()
    name = "debian.sources" if text is DEB822 else "debian.list"
    (tmp_path / "sources.list.d" / name).write_text(text)
    signed = f"deb [signed-by={apt.KEYRING}]"
    assert apt.source_lines("bookworm", tmp_path) == (
        f"{signed} {MIRROR} bookworm main\n"
        f"{signed} http://security.example/debian-security bookworm-security main\n"
    )


def test_packages_are_trusted_as_the_machine_trusts_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """By the keys that its sources name or hold, those for every source, or without any."""
    monkeypatch.delenv(apt.MIRROR_VARIABLE, raising=False)
    for folder in ("sources.list.d", "trusted.gpg.d"):
        (tmp_path / folder).mkdir()
    named, armoured = tmp_path / "own.gpg", base64.b64encode(b"armoured").decode()
    named.write_bytes(b"named")
    block = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n{}\n" + armoured + "\n=abcd\n-----END PGP"
    (tmp_path / "trusted.gpg.d" / "old.asc").write_text(block.format("Version: 1\n"))
    inline = block.format(".").replace(armoured, base64.b64encode(b"inline").decode())
    (tmp_path / "sources.list.d" / "a.sources").write_text(
        DEB822.rstrip() + "\nSigned-By:\n " + inline.replace("\n", "\n ")
    )
    line = f"deb [signed-by={named} trusted=yes] http://other.example bookworm main\n"
    (tmp_path / "sources.list").write_text(line)
    keys = apt.keyring(tmp_path / "keys", tmp_path).read_bytes()
    assert all(key in keys for key in (b"named", b"armoured", b"inline"))
    assert "PGP" not in keys.decode("latin-1")
    assert apt.unsigned(tmp_path)
    assert "trusted=yes" in apt.source_lines("bookworm", tmp_path)
    (tmp_path / "sources.list").unlink()
    assert not apt.unsigned(tmp_path)


def test_a_machine_without_security_updates_has_a_mirror_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(apt.MIRROR_VARIABLE, MIRROR)
    assert apt.source_lines("trixie", tmp_path) == (
        f"deb [signed-by={apt.KEYRING}] {MIRROR} trixie main\n"
    )


def test_without_a_mirror_the_variable_is_named_and_wins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(apt.MIRROR_VARIABLE, raising=False)
    with pytest.raises(PreflightRefused) as refused:
        apt.mirror(tmp_path)
    assert apt.MIRROR_VARIABLE in refused.value.cure
    monkeypatch.setenv(apt.MIRROR_VARIABLE, "http://own.example/debian")
    assert apt.mirror(tmp_path) == "http://own.example/debian"


def test_a_chroot_gets_the_proxy_but_not_the_temporary_directory(monkeypatch):
    monkeypatch.setenv("TMPDIR", "/run/user/0")
    monkeypatch.setenv("http_proxy", "http://proxy.example:3128")
    found = apt.chroot_environment()
    assert (found.get("TMPDIR"), found["http_proxy"]) == (None, "http://proxy.example:3128")
