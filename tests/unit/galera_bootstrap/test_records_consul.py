"""Calls of the programs beside databases and queues, when Consul's agent was started anew."""

from __future__ import annotations

import socket
import threading

import pytest

from sidecars.runtime.consul import Consul, Unreachable

ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]"


def test_a_connection_that_has_ended_is_replaced_for_what_only_reads() -> None:
    """The agent answers once on each connection, and ends it without a word."""
    heard: list[str] = []
    with socket.create_server(("127.0.0.1", 0)) as agent:

        def serve() -> None:
            for _ in range(3):
                way, _ = agent.accept()
                with way:
                    heard.append(way.recv(4096).decode().split(" ")[0])
                    way.sendall(ANSWER)

        thread = threading.Thread(target=serve)
        thread.start()
        consul = Consul(f"http://127.0.0.1:{agent.getsockname()[1]}", lambda: "", "x/")
        assert consul.read() == {} == consul.read()
        with pytest.raises(Unreachable):  # it may have been done
            consul.change("key", b"", 0)
        assert consul.read() == {}
        thread.join()
    assert heard == ["GET", "GET", "GET"]
