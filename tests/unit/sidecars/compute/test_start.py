"""The wait for the lookup of a host's id, before nova-compute starts."""

import os

import pytest

from healthcheck.supervision.daemons import progress
from sidecars.compute import start


def child(script):
    return os.posix_spawn("/bin/sh", ["sh", "-c", script], {})


@pytest.mark.parametrize(("script", "succeeded"), [("exit 0", True), ("exit 1", False)])
def test_the_childs_status_counts(script, succeeded):
    assert start.succeeds(child(script)) is succeeded


def test_a_child_that_hangs_is_killed_and_the_wait_does_not_look_frozen():
    pid, (_, before) = child("kill -STOP $$"), progress(os.getpid())
    assert not start.succeeds(pid, seconds=4 * start.POLL_SECONDS)
    assert progress(os.getpid())[1] > before + 1
