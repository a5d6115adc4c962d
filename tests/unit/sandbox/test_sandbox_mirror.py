"""The package mirror of a sandbox, in front of an archive on the loopback."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from bob.errors import Permanent
from bob.sandbox import mirror

RELEASE, PACKAGE = "dists/bookworm/InRelease", "pool/main/b/bob/bob_1.0+b1_all.deb"


class Archive(SimpleHTTPRequestHandler):
    asked: list[str]

    def log_message(self, *_: object) -> None:
        self.asked.append(self.path)


@pytest.fixture
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    folder = tmp_path / "archive"
    for name in (RELEASE, PACKAGE):
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_text("first")
    monkeypatch.setattr(Archive, "asked", [], raising=False)
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Archive, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("BOB_DEBIAN_MIRROR", f"http://127.0.0.1:{server.server_port}")
        yield folder
        server.shutdown()


def test_a_package_is_fetched_once_and_an_index_each_time(archive: Path, tmp_path: Path) -> None:
    get = partial(mirror.get, folder=tmp_path / "kept")
    for name in (RELEASE, PACKAGE):
        assert get(f"/debian/{name}").read_text() == "first"
        (archive / name).write_text("second")
    assert get(f"/debian/{RELEASE}").read_text() == "second"
    Archive.asked.clear()
    assert get(f"/debian/{PACKAGE}".replace("+", "%2b")).read_text() == "first"
    assert not Archive.asked


def test_without_the_archive_the_last_copy_serves(
    archive: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept = tmp_path / "kept"
    mirror.get(f"/debian/{RELEASE}", kept)
    monkeypatch.setenv("BOB_DEBIAN_MIRROR", "http://127.0.0.1:1")
    assert mirror.get(f"/debian/{RELEASE}", kept).read_text() == "first"
    with pytest.raises(Permanent):
        mirror.get(f"/debian/{PACKAGE}", kept)


@pytest.mark.parametrize(
    "path", ["/", "/debian/", "/debian/dists/", "/debian/dists/../../x", "/other/dists/x",
             "/debian/dists/bookworm/missing", "//debian/pool/x", "http://example.org/debian/pool/x"]
)  # fmt: skip
def test_what_is_no_file_of_an_archive_is_not_there(
    archive: Path, tmp_path: Path, path: str
) -> None:
    with pytest.raises(mirror.NotThere):
        mirror.get(path, tmp_path / "kept")
