"""A broken TLS connection of an OpenStack service leaves the process's other connections intact."""

import pytest

from tests.lab.everyday import MARKS

pytestmark = [*MARKS, pytest.mark.parametrize("task", [("nova", "conductor"), ("neutron", "rpc")])]
PRELUDE = """
import eventlet; eventlet.monkey_patch()
import _socket, errno, select, socket, ssl

def connect():
    plain = socket.create_connection(("haproxy.service.consul", 8598), 2)
    return ssl._create_unverified_context().wrap_socket(plain)

def report(call, argument):
    try:
        call(argument)
    except OSError as error:
        print(errno.errorcode.get(error.errno, type(error).__name__))

broken, idle = connect(), connect()
report(idle.recv, 1)  # reads the session tickets, which would clear the error later
"""
BROKEN_PIPE = """
_socket.socket.shutdown(broken, socket.SHUT_WR)
report(broken.send, b"x")
report(idle.recv, 1)
"""
SILENT_PEER = """
report(broken.recv, 1)
IP_MINTTL = 21
broken.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 255)  # drops all that the peer sends
broken.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 100)
broken.send(b"x")
select.select([broken], [], [], 30)  # until the kernel gives up
report(broken.send, b"x")
eventlet.spawn(print, "yielded")
report(idle.recv, 1)
"""


def test_a_broken_connection_breaks_no_other(cloud, task):
    errors = cloud.in_container(*task, "python3", "-c", PRELUDE + BROKEN_PIPE).split()
    assert errors == ["TimeoutError", "EPIPE", "TimeoutError"]


def test_a_silent_peer_does_not_starve_other_threads(cloud, task):
    """The AMQP listener retries after ETIMEDOUT, so a stale one would make it spin forever."""
    errors = cloud.in_container(*task, "python3", "-c", PRELUDE + SILENT_PEER).split()
    assert errors == ["TimeoutError", "TimeoutError", "ETIMEDOUT", "yielded", "TimeoutError"]
