"""A snapshot is kept only when it is whole; both products answer 200 before they know."""

from __future__ import annotations

import base64
import hashlib
import io
import tarfile
from typing import Any, BinaryIO, cast

import pytest

from bob.clients.http import Answer, Http, Unreachable
from bob.clients.nomad.state import Operator
from bob.clients.snapshots import snapshot_fault

STATE = bytes(range(256)) * 400


def snapshot(*, state: bytes = STATE, sums_of: bytes = STATE, sums: bool = True) -> bytes:
    """An archive as the servers write it; `sums_of` is the state that its checksums are of."""
    parts = {"meta.json": b'{"Index": 5}\n', "state.bin": state}
    told = {**parts, "state.bin": sums_of}
    lines = "".join(f"{hashlib.sha256(b).hexdigest()}  {name}\n" for name, b in told.items())
    if sums:
        parts["SHA256SUMS"] = lines.encode()
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w:gz") as archive:
        for name, content in parts.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return made.getvalue()


WHOLE = snapshot()


def digest(body: bytes) -> str:
    return "sha-256=" + base64.b64encode(hashlib.sha256(body).digest()).decode()


class Server:
    """Gives one of these bodies after the other, each with the checksum of the whole."""

    def __init__(self, *bodies: bytes, told: str = "") -> None:
        self.bodies = list(bodies)
        self.told = told

    def request(self, method: str, path: str, *, sink: BinaryIO, wait: float) -> Answer:
        sink.seek(0)
        sink.truncate()
        sink.write(self.bodies.pop(0))
        return Answer(f"{method} {path}", 200, b"", 0, digest=self.told)


@pytest.mark.parametrize("told", ["", digest(WHOLE)], ids=["consul", "nomad"])
def test_a_torn_snapshot_is_fetched_once_more(told: str) -> None:
    server, sink = Server(WHOLE[:-9], WHOLE, told=told), io.BytesIO()
    Operator(cast(Http, server)).save_snapshot(sink)
    assert sink.getvalue() == WHOLE


def test_one_that_is_torn_again_is_an_error() -> None:
    server = Server(WHOLE[:-9], WHOLE[:99], WHOLE)
    with pytest.raises(Unreachable, match="snapshot is incomplete"):
        Operator(cast(Http, server)).save_snapshot(io.BytesIO())
    assert server.bodies == [WHOLE]


@pytest.mark.parametrize("end", [0, 5, 99, -99, -9, -1])
def test_wherever_it_ends_too_early_it_is_noticed(end: int) -> None:
    assert snapshot_fault(io.BytesIO(WHOLE[:end]))


@pytest.mark.parametrize(
    ("body", "fault"),
    [
        (WHOLE, ""),
        (snapshot(state=STATE[:-1]), "differ from its SHA256SUMS"),
        (snapshot(sums=False), "no SHA256SUMS"),
        (b"<html>a proxy</html>", "gzip"),
    ],
    ids=["whole", "another state", "no sums", "no archive"],
)
def test_its_own_checksums_count(body: bytes, fault: str) -> None:
    found = snapshot_fault(io.BytesIO(body))
    assert fault in found
    assert bool(found) == bool(fault)


def test_so_does_the_one_that_the_server_told() -> None:
    assert snapshot_fault(io.BytesIO(WHOLE), digest(WHOLE)) == ""
    assert "server sent" in snapshot_fault(io.BytesIO(WHOLE), digest(b"another"))


def test_a_raft_that_rests_since_its_servers_changed_is_written_to() -> None:
    """Until then it gives no snapshot: an upgrade would wait for somebody who starts a job."""
    asked = []

    class Resting(Server):
        def request(self, method: str, path: str, **more: Any) -> Answer:
            asked.append((method, path, more.get("params")))
            if "autopilot" in path:
                return Answer(path, 200, b'{"MinQuorum": 3, "ModifyIndex": 7}', 0)
            if ("PUT", "/v1/operator/autopilot/configuration", {"cas": 7}) not in asked:
                raise Unreachable("500 Raft error: cannot take snapshot now, wait", sent=True)
            return super().request(method, path, **more)

    sink = io.BytesIO()
    Operator(cast(Http, Resting(WHOLE))).save_snapshot(sink)
    assert sink.getvalue() == WHOLE


def test_a_file_that_is_open_for_writing_too_is_read(tmp_path) -> None:
    with (tmp_path / "snapshot").open("w+b") as file:
        file.write(WHOLE)
        assert not snapshot_fault(file, digest(WHOLE))
