"""A broken TLS connection of an OpenStack service leaves the process's other connections intact."""

import pytest

from tests.lab.everyday import MARKS

pytestmark = MARKS
SCRIPT = """
import eventlet; eventlet.monkey_patch()
import _socket, socket, ssl

def connect():
    plain = socket.create_connection(("haproxy.service.consul", 8598), 2)
    return ssl._create_unverified_context().wrap_socket(plain)

def report(call, argument):
    try:
        call(argument)
    except OSError as error:
        print(type(error).__name__)

broken, idle = connect(), connect()
report(idle.recv, 1)  # reads the session tickets, which would clear the error later
_socket.socket.shutdown(broken, socket.SHUT_WR)
report(broken.send, b"x")
report(idle.recv, 1)
"""


@pytest.mark.parametrize("job, task", [("nova", "conductor"), ("neutron", "rpc")])
def test_a_broken_connection_breaks_no_other(cloud, job, task):
    errors = cloud.in_container(job, task, "python3", "-c", SCRIPT).split()
    assert errors == ["TimeoutError", "BrokenPipeError", "TimeoutError"]
