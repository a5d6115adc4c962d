import os

import pytest

from sidecars.monitoring import buffer as module
from sidecars.monitoring.buffer import Buffer, Full


@pytest.fixture
def buffer(tmp_path):
    made = Buffer(tmp_path, 2**20)
    made.follow("abc")
    for number in (1, 2, 3):
        made.append("bob", "", b"x", float(number))
    return made


def state(buffer):
    """For each store: what was dropped, and what is pending."""
    stores = buffer.status(0)["stores"]
    return {
        name: (s["dropped"], [b.id for b in buffer.pending(name)]) for name, s in stores.items()
    }


def test_the_only_copy_is_never_dropped(buffer):
    buffer.trim(older_than=10)
    assert state(buffer) == {name: (0, [1, 2, 3]) for name in "abc"}


def test_only_the_store_that_is_past_the_limit_is_given_up(buffer):
    buffer.acknowledge("a", 3)
    buffer.acknowledge("b", 2)
    buffer.trim(older_than=0.5)
    assert state(buffer)["c"] == (0, [1, 2, 3])
    for _ in range(2):
        buffer.trim(older_than=1.5)
    assert state(buffer) == {"a": (0, []), "b": (0, [3]), "c": (2, [3])}


def test_a_new_store_learns_what_it_has_missed(buffer):
    for name in "abc":
        buffer.acknowledge(name, 2)
    buffer.trim(0)
    buffer.follow("abd")
    assert state(buffer)["d"] == (2, [3])


def test_a_full_buffer_refuses_writes_until_one_store_has_them(buffer):
    buffer.append("bob", "", os.urandom(900_000), 4.0)
    with pytest.raises(Full):
        buffer.append("bob", "", os.urandom(200_000), 5.0)
    buffer.acknowledge("a", 4)
    buffer.trim(0)
    buffer.append("bob", "", os.urandom(200_000), 5.0)
    assert state(buffer)["b"] == (4, [5])


def test_a_nearly_full_disk_refuses_writes(buffer, monkeypatch):
    monkeypatch.setattr(module, "has_room", lambda _: False)
    with pytest.raises(Full, match="disk"):
        buffer.append("bob", "", b"x", 4.0)


def test_a_corrupt_buffer_is_kept_aside(tmp_path):
    (tmp_path / "buffer.sqlite").write_bytes(b"junk" * 2000)
    assert Buffer(tmp_path, 2**20).status(0)["stores"] == {}
    assert (tmp_path / "buffer.sqlite.corrupt").stat().st_size == 8000
