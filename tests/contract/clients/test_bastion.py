"""SSH and HTTP through real jump hosts and proxy commands."""

from __future__ import annotations

import http.server
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import requests

from bob.clients import routes, ssh_config, ssh_login
from bob.clients.http import Http
from bob.clients.ssh import Fleet, Host, KeyRefused, Login
from bob.clients.ssh_config import Proxy
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import wait_for
from tests.bastion import make_key, sshd
from tests.contract.clients.loopback_agents import free_ports

ADDRESS = "127.0.0.7"
BODY = b"0123456789abcdef" * 200_000
RELAY = """
import os, socket, sys, threading
far = socket.create_connection((sys.argv[1], int(sys.argv[2])))
def back():
    while data := far.recv(65536):
        sys.stdout.buffer.write(data); sys.stdout.flush()
    os._exit(0)
threading.Thread(target=back, daemon=True).start()
while data := os.read(0, 65536):
    far.sendall(data)
"""
Configure = Callable[[str], None]


@pytest.fixture
def key(tmp_path: Path) -> Path:
    return make_key(tmp_path / "key")


@pytest.fixture
def configure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Configure]:
    """Writes the ~/.ssh/config of an operator without an agent."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setattr(routes, "_finder", [])
    (tmp_path / ".ssh").mkdir()

    def write(text: str) -> None:
        (tmp_path / ".ssh/config").write_text(text)
        ssh_config.client_config.cache_clear()

    yield write
    while ssh_login._gateways:
        ssh_login._gateways.popitem()[1].close()
    ssh_config.client_config.cache_clear()


@pytest.fixture
def target(tmp_path: Path, key: Path) -> Iterator[Login]:
    """A host behind the bastion."""
    (port,) = free_ports(1)
    sshd(tmp_path / "target", key, f"ListenAddress {ADDRESS}:{port}", "PidFile none")
    log = tmp_path / "target/log"
    argv = ["/usr/sbin/sshd", "-D", "-f", tmp_path / "target/config", "-E", log]
    with subprocess.Popen(argv) as server:
        wait_for(lambda: log.exists() and "listening" in log.read_text(), what="sshd", deadline=60)
        yield Login("n1", ADDRESS, port=port, key=key, pins=tmp_path / "pins")
        server.terminate()


@pytest.fixture
def web() -> Iterator[str]:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(BODY)

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer((ADDRESS, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{ADDRESS}:{server.server_port}"
        server.shutdown()


def bastion(directory: Path, key: Path, *options: str) -> str:
    """Its block in ~/.ssh/config."""
    command = sshd(directory / "gate", key, "LogLevel DEBUG", *options)
    return f"Host gate\n  IdentityFile {key}\n  ProxyCommand {command}\n"


def test_all_hosts_share_one_login_to_the_jump_host(
    configure: Configure, target: Login, key: Path, tmp_path: Path
) -> None:
    own = make_key(tmp_path / "gate-key")
    configure(bastion(tmp_path, own) + f"Host {ADDRESS}\n  ProxyJump gate\n")
    fleet = Fleet(Host(Login(**vars(target) | {"name": name})) for name in "abc")
    assert set(fleet.each(lambda host: host.run("echo in").stdout).values()) == {"in\n"}
    fleet.close()
    log = (tmp_path / "gate/log").read_text()
    assert (log.count("Accepted publickey"), log.count(f"target {ADDRESS} port")) == (1, 3)
    assert (tmp_path / ".ssh/known_hosts").read_text().startswith("gate ssh-ed25519 ")


def test_a_chain_of_jump_hosts(
    configure: Configure, target: Login, key: Path, tmp_path: Path
) -> None:
    configure(bastion(tmp_path, key))
    chain = Proxy(f"gate,root@{ADDRESS}:{target.port}")
    host = Host(Login(**vars(target) | {"proxy": chain}))
    assert host.feed("cat", [BODY]).stdout.encode() == BODY
    host.close()
    assert (tmp_path / "target/log").read_text().count("Accepted publickey") == 2


def test_a_proxy_command_gets_host_port_and_user(
    configure: Configure, target: Login, tmp_path: Path
) -> None:
    (tmp_path / "relay.py").write_text(f"{RELAY}\n")
    relay = f"{sys.executable} {tmp_path}/relay.py %h %p 2>{tmp_path}/%r-100%%"
    configure(f"Host 127.0.0.*\n  ProxyCommand {relay}\n")
    host = Host(target)
    assert host.run("echo in").stdout == "in\n"
    host.close()
    assert (tmp_path / "root-100%").exists()


@pytest.mark.parametrize("kind", ["jump", "command"])
def test_api_requests_take_the_same_way(
    configure: Configure, key: Path, web: str, tmp_path: Path, kind: str
) -> None:
    configure(bastion(tmp_path, key))
    (tmp_path / "relay.py").write_text(
        f"print('target', file=open('{tmp_path}/gate/log', 'a')){RELAY}"
    )
    command = f"{sys.executable} {tmp_path}/relay.py %h %p"
    routes.use(lambda: Proxy("gate") if kind == "jump" else Proxy(command=command))
    assert Http([web], {}, None, 60, "X-Index").request("GET", "/").body == BODY
    with requests.Session() as session:
        routes.follow(session)
        assert session.get(web, timeout=60).content == BODY
    assert (tmp_path / "gate/log").read_text().count("target") == 2


def failure(target: Login, proxy: Proxy) -> BobError:
    with pytest.raises(BobError) as failed:
        Host(Login(**vars(target) | {"proxy": proxy})).run("true")
    assert failed.value.cure
    return failed.value


def test_errors_name_the_hop_that_failed(
    configure: Configure, target: Login, key: Path, tmp_path: Path
) -> None:
    configure(
        bastion(tmp_path, key, "AllowTcpForwarding no")
        + "Host a\n ProxyJump b\nHost b\n ProxyJump a\n"
    )
    assert "through ProxyJump=gate" in failure(target, Proxy("gate")).message
    stranger = failure(target, Proxy("nobody@gate"))
    assert "jump host nobody@gate:22" in stranger.message
    assert not isinstance(stranger, KeyRefused)
    assert "loops" in failure(target, Proxy("a")).message
    broken = failure(target, Proxy(command="sh -c 'echo no VPN >&2'"))
    assert (type(broken), broken.message.endswith(": no VPN")) == (Temporary, True)
    routes.use(lambda: Proxy("gate", key=key))
    with pytest.raises(Permanent, match=f"does not forward connections to {ADDRESS}:"):
        routes.connect(ADDRESS, target.port, 60)


def test_a_jump_host_with_another_key_is_refused(
    configure: Configure, target: Login, key: Path, tmp_path: Path
) -> None:
    configure(bastion(tmp_path, key))
    (tmp_path / ".ssh/known_hosts").write_text(f"gate {Path(f'{key}.pub').read_text()}")
    assert "differs from the pinned one" in failure(target, Proxy("gate")).message
