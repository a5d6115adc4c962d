"""Both ends of a transfer, on this machine; what needs a database is in the contract tests."""

from __future__ import annotations

import io
import shutil
import socket
import ssl
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bob.database.work import certificate
from galera_bootstrap.backup import archive, mariadb, program

LABEL = {"service": "mariadb", "backup": "1"}


@pytest.fixture
def tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "tls"
    folder.mkdir()
    for name, text in certificate().items():
        (folder / f"{name}.pem").write_text(text)
    for module, name in (program, "BACKUPS"), (mariadb, "RESTORED"), (program, "HOST"):
        (tmp_path / name).mkdir()
        monkeypatch.setattr(module, name, tmp_path / name)
    monkeypatch.setattr(mariadb, "RESERVE", 0)
    return folder


def address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as found:
        return f"127.0.0.1:{found.getsockname()[1]}"


class Running(threading.Thread):
    def __init__(self, act: Callable[[], Any]) -> None:
        super().__init__(daemon=True)
        self.act, self.done, self.error = act, None, None
        self.start()

    def run(self) -> None:
        try:
            self.done = self.act()
        except Exception as error:
            self.error = error

    def end(self) -> Any:
        self.join(60)
        if self.error:
            raise self.error
        return self.done


def backup(name: str) -> Path:
    file: Path = program.BACKUPS / f"{name}{archive.ENDING}"
    with file.open("wb") as sink:
        archive.write(LABEL, io.BytesIO(b"rows"), sink, lambda: None)
    return file


def test_a_copy_counts_once_a_server_has_run_with_it(
    tls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole = backup("1").read_bytes()
    at = address()
    tried: list[bytes] = []

    def unfold(file: Path) -> dict[str, Any]:
        tried.append(file.read_bytes())
        if len(tried) == 1:
            raise program.Failed("no server runs with the backup")
        return {"tables": 3}

    def keep() -> Any:
        what = {"at": at, "backup": "1", "others": ["2"]}
        return program.keep(what, tls)

    monkeypatch.setattr(mariadb, "restore", unfold)
    source = tmp_path / "source"
    shutil.copytree(program.BACKUPS, source)
    for name in ("0", "2"):
        backup(name)
    for attempt in range(2):
        (program.BACKUPS / "1.backup").unlink(missing_ok=True)
        running = Running(keep)
        with program.connect(at, program.trust(tls, server=False)) as connection:
            with connection.makefile("wb") as sink:
                sink.write((source / "1.backup").read_bytes())
            assert connection.recv(1)
        if attempt == 0:
            with pytest.raises(program.Failed):
                running.end()
            assert not (program.BACKUPS / "1.backup").exists()
        else:
            assert running.end() == {"tables": 3, "label": LABEL, "bytes": len(whole)}
    assert tried == [whole, whole]
    assert sorted(path.name for path in program.BACKUPS.iterdir()) == ["1.backup", "2.backup"]


def test_nobody_without_the_certificate_of_this_work_gets_anything(tls: Path) -> None:
    whole, at = backup("1").read_bytes(), address()
    running = Running(lambda: program.hand({"at": at, "backup": "1"}, tls))
    stranger = ssl.create_default_context()
    stranger.check_hostname, stranger.verify_mode = False, ssl.CERT_NONE
    while True:
        try:
            plain = socket.create_connection(("127.0.0.1", int(at.rpartition(":")[2])), 10)
            break
        except ConnectionRefusedError:
            assert running.is_alive()
    with pytest.raises(OSError), stranger.wrap_socket(plain) as connection:
        assert connection.recv(1) == b"", "nothing is said to a stranger"
        raise OSError
    with program.connect(at, program.trust(tls, server=False)) as connection:
        with connection.makefile("rb") as source:
            assert source.read(len(whole)) == whole
        connection.sendall(b"\n")
    assert running.end() == {}


def test_a_swap_is_taken_back_however_far_it_came(tls: Path, monkeypatch: Any) -> None:
    monkeypatch.setattr(shutil, "chown", lambda *_: None)
    host = program.HOST
    for name in ("mariadb", "mariadb-restored"):
        (host / name / "mysql").mkdir(parents=True)
        (host / name / "is").write_text(name)
    program.swap({"name": "before", "epoch": 5}, tls)
    program.swap({"name": "before", "epoch": 5}, tls)
    assert (host / "mariadb/is").read_text() == "mariadb-restored"
    assert (host / "mariadb-aside/before/is").read_text() == "mariadb"
    program.back({"name": "before"}, tls)
    program.back({"name": "before"}, tls)
    assert (host / "mariadb/is").read_text() == "mariadb"
    (host / "mariadb-aside/half").mkdir()
    (host / "mariadb-aside/half").rmdir()
    (host / "mariadb").rename(host / "mariadb-aside/half")  # the host lost its power here
    program.back({"name": "half"}, tls)
    assert (host / "mariadb/is").read_text() == "mariadb"
    assert (host / "mariadb-restored/is").read_text() == "mariadb-restored"
