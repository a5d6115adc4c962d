"""Which connections end when a host is lost, and when that is left to the kernel."""

from __future__ import annotations

import socket
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

from bob.agent import connections
from bob.agent.connections import NEIGHBOURS, SETTINGS, SETTINGS_FOLDER, LostHosts, limit_patience
from bob.agent.gossip import ConsulPool
from bob.agent.machine import Machine, Ran
from bob.clients.consul import Member, MemberStatus

HEAD = "IP address       HW type     Flags       HW address            Mask     Device\n"
NETWORKS = 2


class Host(Machine):
    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.ran: list[str] = []
        self.silent()

    def run(self, *argv: str, timeout: float) -> Ran:
        self.ran.append(" ".join(argv))
        return Ran(0, "")

    def silent(self, *addresses: str) -> None:
        """Those who do not answer the kernel; two others do."""
        table = self.path(NEIGHBOURS)
        table.parent.mkdir(parents=True, exist_ok=True)
        rows = [(address, "0x0") for address in addresses] + [("10.0.0.12", "0x2")]
        text = "".join(f"{ip} 0x1 {flags} 02:6b:00:00:01:02 * eth0\n" for ip, flags in rows)
        table.write_text(HEAD + text)


@dataclass
class Pool:
    number: int
    failed: set[str] = field(default_factory=set)
    asked: int = 0

    def members(self) -> tuple[Member, ...]:
        self.asked += 1
        return tuple(
            Member(
                name=f"n{host}",
                address=f"10.0.{self.number}.1{host}",
                status=MemberStatus.FAILED if f"n{host}" in self.failed else MemberStatus.ALIVE,
                server=True,
            )
            for host in (1, 2, 3)
        )


def looking(root: Path) -> tuple[Host, list[Pool], LostHosts]:
    host, pools = Host(root), [Pool(number) for number in range(NETWORKS)]
    return host, pools, LostHosts(cast("list[ConsulPool]", pools), host)


def test_connections_to_a_host_end_once_all_networks_miss_it(tmp_path: Path) -> None:
    host, pools, lost = looking(tmp_path)
    host.silent("10.0.0.11")
    lost.look()
    pools[0].failed.add("n1")
    lost.look()
    assert host.ran == []
    pools[1].failed.add("n1")
    lost.look()
    lost.look()
    (command,) = host.ran
    assert command.startswith("ss --tcp --kill ( dst 10.0.0.11 or dst 10.0.1.11 ) and ")


def test_the_kernel_is_made_to_look_for_a_failed_host(tmp_path: Path) -> None:
    host, pools, lost = looking(tmp_path)
    pools[0].failed.add("n1")
    lost.step()
    assert host.ran == []
    pools[1].failed.add("n1")
    lost.step()
    lost.step()
    assert host.ran == [f"ip neighbour flush to 10.0.{network}.11" for network in (0, 1)]
    host.silent("10.0.0.11")
    lost.step()
    assert host.ran[2].startswith("ss --tcp --kill")


def test_disks_of_the_storage_miss_each_other_by_themselves(tmp_path: Path) -> None:
    """With the kernel's own sockets: `ss` says nothing about a filter that it reads otherwise."""
    with ExitStack() as ended:
        opened = {}
        for port in (6805, 0):
            server = ended.enter_context(socket.create_server(("127.0.0.1", port)))
            opened[port] = ended.enter_context(socket.create_connection(server.getsockname()))
            ended.enter_context(server.accept()[0])
        found = subprocess.run(
            ["ss", "--tcp", "--numeric", *connections._filter(["127.0.0.1"])],
            capture_output=True, text=True, check=True,
        ).stdout  # fmt: skip
        assert f":{opened[0].getsockname()[1]} " in found
        assert ":6805 " not in found


def test_a_host_that_is_lost_again_is_seen_again(tmp_path: Path) -> None:
    host, pools, lost = looking(tmp_path)
    for pool in pools:
        pool.failed.add("n1")
    for silent in (["10.0.0.11"], [], ["10.0.1.11"]):
        host.silent(*silent)
        lost.look()
    assert len(host.ran) == 2


def test_nobody_is_asked_while_all_answer_or_about_strangers(tmp_path: Path) -> None:
    host, pools, lost = looking(tmp_path)
    lost.look()
    assert [pool.asked for pool in pools] == [0, 0]
    host.silent("10.0.0.99")
    for _ in range(3):
        lost.look()
    assert [pool.asked for pool in pools] == [1, 1]


def test_a_host_that_is_cut_off_itself_keeps_its_connections(tmp_path: Path) -> None:
    host, pools, lost = looking(tmp_path)
    host.silent("10.0.0.11", "10.0.0.13")
    for pool in pools:
        pool.failed |= {"n1", "n3"}
    lost.look()
    assert host.ran == []


def test_the_kernel_is_told_to_give_up_sooner(tmp_path: Path) -> None:
    folder = tmp_path / SETTINGS_FOLDER.relative_to("/")
    folder.mkdir(parents=True)
    for name in SETTINGS:
        (folder / name).write_text("15\n")
    for _ in range(2):
        limit_patience(Machine(tmp_path))
        assert {name: int((folder / name).read_text()) for name in SETTINGS} == SETTINGS
