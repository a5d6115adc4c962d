"""The HAProxy in front of the database, on a lossy network."""

import re
import socket
import subprocess
from contextlib import ExitStack

import pytest

from bob.services.catalogue import Catalogue
from tests.contract.clients.namespaces import ip, own_network

ENTRY, SERVER, HEALTH = 3306, 3307, 3308
SYN_BYTES, SECONDS = 60, 60


def config():
    text = Catalogue().text("mariadb", "templates/entry.cfg").partition("[% for")[0]
    text = re.sub(r"(?m)^ *(user|group|maxconn) .*\n", "", text)
    text = text.replace('{{ env "NOMAD_ADDR_mysql" }}', f"127.0.0.1:{ENTRY}")
    text = text.replace("[[ service.ports.health ]]", str(HEALTH))
    return f"{text}    server n1 127.0.0.1:{SERVER}\n"


def drop_checks(limit=""):
    chain = "chain input { type filter hook input priority 0; %s; }"
    rule = f"tcp dport {HEALTH} tcp flags syn {limit} drop"
    rules = f"table inet loss {{ {chain % rule}; }}"
    subprocess.run(["nft", rules], check=True, timeout=SECONDS)


def pass_checks(health, count):
    for _ in range(count):
        with health.accept()[0] as check:
            check.recv(1024)
            check.sendall(b"HTTP/1.0 200 OK\r\n\r\n")


@pytest.fixture
def session(tmp_path):
    """Yield the socket for the writer's checks, and both ends of a session."""
    with ExitStack() as stack:
        stack.enter_context(own_network())
        ip("link", "set", "lo", "up")
        server, health = (
            stack.enter_context(socket.create_server(("127.0.0.1", port)))
            for port in (SERVER, HEALTH)
        )
        for each in (server, health):
            each.settimeout(SECONDS)
        (file := tmp_path / "entry.cfg").write_text(config())
        haproxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", file]))
        stack.callback(haproxy.kill)
        pass_checks(health, 3)
        client = stack.enter_context(socket.create_connection(("127.0.0.1", ENTRY), SECONDS))
        yield health, client, stack.enter_context(server.accept()[0])


def test_sessions_survive_two_lost_checks_but_not_a_silent_writer(session):
    health, client, writer = session

    drop_checks(f"quota until {2 * SYN_BYTES + 1} bytes")
    pass_checks(health, 3)
    writer.sendall(b"row")
    assert client.recv(3) == b"row"

    drop_checks()
    assert client.recv(1) == b""
