"""The shared address: what consul-template makes of a real catalog, and keepalived takes."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from bob.clients.consul import Consul
from bob.sandbox import image
from bob.sandbox.equipment import Equipment
from bob.services.catalogue import Catalogue
from bob.waiting import wait_for
from tests.contract.clients.loopback_agents import running
from tests.contract.sidecars.haproxy.rendering import (
    SECONDS,
    SHARED,
    deregister_all,
    register,
    render,
)

HOSTS = ("10.0.0.7", "10.0.0.8", "10.0.0.9")
GOAL = 1.0  # second without an answer when the host that has the address loses power
NIC = "ip link add nic0 type veth peer name nic1 && ip addr add 10.0.0.7/24 dev nic0"
ROOM = 0.2  # of it for what keepalived does then, and for the client


@pytest.fixture
def consul(brisk_consul: Consul) -> Iterator[Consul]:
    for address in HOSTS:
        register(brisk_consul, "keepalived", address)
    yield brisk_consul
    deregister_all(brisk_consul)


def conf(consul: Consul, folder: Path, host: str) -> Path:
    """The configuration of one host."""
    text = Catalogue().text("keepalived", "templates/keepalived.conf")
    text = text.replace('[[ value("router_id") ]]', "51")
    return render(
        consul, text, folder, {"HOST_ADDRESS": f"{host}:4646", "NOMAD_TASK_DIR": str(folder)}
    )


def number(text: str, name: str) -> float:
    found = re.search(rf"^ *{name} ([0-9.]+)$", text, re.MULTILINE)
    assert found is not None, text
    return float(found.group(1))


def test_the_address_moves_in_time_and_never_to_two_hosts_at_once(
    consul: Consul, tmp_path: Path
) -> None:
    consul.kv.put(SHARED, "10.0.0.200")
    priorities = set()
    for host in HOSTS:
        text = conf(consul, tmp_path, host).read_text()
        interval, priority = number(text, "advert_int"), number(text, "priority")
        # RFC 5798, 6.1: Master_Down_Interval and Skew_Time.
        silence = 3 * interval + (256 - priority) * interval / 256
        assert silence <= GOAL - ROOM
        priorities.add(priority)
        peers = re.search(r"unicast_peer \{([^}]*)\}", text)
        assert peers is not None
        assert set(peers.group(1).split()) == {*HOSTS} - {host}
    assert len(priorities) == len(HOSTS)


def test_haproxy_is_asked_where_it_is(consul: Consul, tmp_path: Path) -> None:
    """Services of older clusters may have another address of their host than its own."""
    assert f".sh {HOSTS[0]} 8080" in conf(consul, tmp_path, HOSTS[0]).read_text()
    there = {"Service": "haproxy", "Address": "10.0.0.77", "Port": 8080}
    body = {"Node": "there", "Address": HOSTS[0], "Service": there}
    consul.http.request("PUT", "/v1/catalog/register", body=body)
    try:
        assert ".sh 10.0.0.77 8080" in conf(consul, tmp_path, HOSTS[0]).read_text()
    finally:
        consul.http.request("PUT", "/v1/catalog/deregister", body={"Node": "there"})


def test_who_registers_a_service_writes_no_line_of_it(consul: Consul, tmp_path: Path) -> None:
    consul.kv.put(SHARED, "10.0.0.200")
    register(consul, "keepalived", "10.0.0.6\n  }\n  notify /bin/theirs\n")
    made = conf(consul, tmp_path, HOSTS[0]).read_text()
    assert "unicast_peer {\n    10.0.0.8\n    10.0.0.9\n  }" in made
    assert "notify" not in made


def test_keepalived_takes_the_configuration(consul: Consul, tmp_path: Path) -> None:
    consul.kv.put(SHARED, "10.0.0.200")
    file = conf(consul, tmp_path, HOSTS[0])
    file.write_text(file.read_text().replace("INTERFACE", "nic0"))
    command = ["unshare", "--net", "sh", "-c", f"{NIC} && keepalived --config-test -f {file}"]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS)
    assert checked.returncode == 0, checked.stderr


def test_the_path_of_the_check_has_no_symlink(consul, tmp_path):
    program = Path(re.search(r'script "(\S+)', conf(consul, tmp_path, HOSTS[0]).read_text())[1])
    assert program.resolve(strict=True) == program


@pytest.mark.full
def test_debian_13_takes_the_configuration(consul, tmp_path):
    consul.kv.put(SHARED, "10.0.0.200")
    text = conf(consul, tmp_path, HOSTS[0]).read_text().replace("INTERFACE", "nic0")
    (tmp_path / "ready.conf").write_text(text)
    root = image.ensure(print, Equipment(debian="trixie").recipe)
    check = f"chroot {root} keepalived --config-test -f /tmp/ready.conf"
    script = f"{NIC} && mount --bind {tmp_path} {root}/tmp && {check}"
    subprocess.run(["unshare", "--net", "--mount", "sh", "-c", script], check=True, timeout=SECONDS)


def test_a_rejected_reload_fails_the_check(tmp_path):
    def run(name):
        argv = ["unshare", "--net", "sh", "-c", Catalogue().text("keepalived", name)]
        variables = {**os.environ, "NOMAD_TASK_DIR": str(tmp_path)}
        return subprocess.run(argv, cwd=tmp_path, env=variables, capture_output=True, text=True)

    (tmp_path / "ready.conf").write_text("vrrp_instance entry {\n nonsense\n}\n")
    (tmp_path / "keepalived.pid").touch()
    (tmp_path / "vrrp.pid").write_text(str(os.getpid()))
    assert (run("alive.sh").returncode, run("reload.sh").returncode) == (0, 1)
    check = run("alive.sh")
    assert (check.returncode, "nonsense" in check.stdout) == (2, True)


def test_the_holder_keeps_the_vip_when_its_peers_leave_and_return(consul, tmp_path):
    def rendered():
        consul.kv.put(SHARED, "10.0.0.200")
        return conf(consul, tmp_path, HOSTS[0]).read_text().replace("INTERFACE", "nic0")

    def await_logged(text, times):
        wait_for(lambda: log.read_text().count(text) >= times, what=text, deadline=SECONDS)

    together, file, log = rendered(), tmp_path / "ready.conf", tmp_path / "keepalived.log"
    deregister_all(consul)
    register(consul, "keepalived", HOSTS[0])
    alone = rendered()
    file.write_text(together)
    (tmp_path / "haproxy-answers.sh").touch()
    start = f"exec keepalived -nlDP -f {file} -p {tmp_path}/pid -r {tmp_path}/vrrp"
    script = f"{NIC} && ip link set nic0 up && ip link set nic1 up && {start}"
    # With real-time priority, a reload needs CAP_SYS_RESOURCE, which containers may lack.
    unprioritized = ("setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice")
    with running([*unprioritized, "unshare", "--net", "sh", "-c", script], log):
        await_logged("Entering MASTER", 1)
        for loads, text in enumerate((alone, together), 2):
            file.write_text(text)
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGHUP)
            await_logged("VRRP sockpool", loads)
        assert "Entering BACKUP" not in log.read_text().partition("Entering MASTER")[2]


@pytest.fixture
def look(consul: Consul, tmp_path: Path) -> Callable[[int], bool]:
    """What keepalived runs to ask the haproxy of its host, for one at another port."""
    text = conf(consul, tmp_path, "127.0.0.1").read_text()
    found = re.search(r'^  script "(.*)"$', text, re.MULTILINE)
    assert found is not None
    command = found.group(1)
    script = "haproxy-answers.sh"
    (tmp_path / script).write_text(Catalogue().text("keepalived", script))
    return lambda port: not subprocess.call(command.replace("8080", str(port)).split())


def test_an_entry_that_is_late_once_keeps_the_address(look: Callable[[int], bool]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as entry:
        port = entry.getsockname()[1]

        def answer() -> None:
            late, _ = entry.accept()  # for longer than the question takes
            again, _ = entry.accept()
            again.recv(1000)
            again.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
            again.close()
            late.close()

        thread = threading.Thread(target=answer)
        thread.start()
        assert look(port)
        thread.join(SECONDS)
    assert not look(port)  # nobody has the port any more


def test_without_a_shared_address_there_is_nothing_to_move(consul: Consul, tmp_path: Path) -> None:
    assert "vrrp_instance" not in conf(consul, tmp_path, HOSTS[0]).read_text()
