"""A timeout of Ceph's monitors is temporary; a refusal is not."""

import errno

import pytest

from bob.clients.ceph import Ask, Ceph, CephRefused, Silent

RADOS = """
class Error(Exception): ...

class Rados:
    def __init__(self, **settings): ...
    def connect(self, timeout): ...
    def mon_command(self, words, data, timeout): return -{code}, b"", "the reason"
    mgr_command = mon_command
"""


@pytest.fixture
def failing_with(tmp_path, monkeypatch):
    def make(code):
        (tmp_path / "rados.py").write_text(RADOS.format(code=code))
        monkeypatch.setenv("PYTHONPATH", str(tmp_path))
        return Ceph("127.0.0.1", "key")

    return make


@pytest.mark.parametrize("may_fail", [False, True])
def test_a_monitors_timeout_is_temporary(failing_with, may_fail):
    with pytest.raises(Silent, match="osd unset timed out"):
        failing_with(errno.ETIMEDOUT).ask(Ask("osd unset", may_fail=may_fail))


def test_another_error_is_a_refusal(failing_with):
    with pytest.raises(CephRefused, match="the reason"):
        failing_with(errno.EINVAL).ask(Ask("osd unset"))


def test_an_optional_answer_of_the_manager_may_time_out(failing_with):
    assert failing_with(errno.ETIMEDOUT).ask(Ask("osd df", manager=True, may_fail=True)) == ("",)
