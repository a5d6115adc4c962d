"""One of three real RabbitMQ servers is frozen."""

import os
import signal
import time

import pytest

from bob.waiting import wait_for
from sidecars.rabbitmq.server import ASK_SECONDS
from tests.contract.sidecars.rabbitmq.site import Site, server_below

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]


def test_the_others_keep_passing_their_checks(tmp_path):
    with Site(tmp_path) as site:
        site.power_on()
        site.wait_for()
        *others, frozen = site.nodes.values()
        server = server_below(frozen.process.pid)
        os.kill(server, signal.SIGSTOP)
        try:
            wait_for(lambda: frozen.name not in site.serving(), what="its check fails", deadline=60)
            ends = time.monotonic() + 4 * ASK_SECONDS
            while time.monotonic() < ends:
                assert site.serving() == [each.name for each in others]
                time.sleep(0.5)
        finally:
            os.kill(server, signal.SIGCONT)
        site.wait_for()
