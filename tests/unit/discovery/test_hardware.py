"""The answer of a host, read strictly; and the script on the machine of the test."""

from __future__ import annotations

import subprocess
from ipaddress import IPv4Address, IPv4Interface

import pytest

from bob.discovery.hardware import SCRIPT, parse
from bob.errors import Permanent

ANSWER = """\
Welcome to n1!
begin
hostname	n1
machine	0123
claim	c1 01JZ
cores	8
memory	16000000
watchdog	/dev/watchdog
disk	/dev/sda 2000000 data
disk	/dev/sdb 4000000000 empty
alias	/dev/sdb /dev/disk/by-id/wwn-0x5000
alias	/dev/sdb /dev/disk/by-id/ata-MAKER_123
nic	eth0 real - 1 1000
nic	eth1 real busy - -1
route	eth0 00000000 0100000A 00000000
route	eth0 0000000A 00000000 00FFFFFF
neighbour	10.0.0.7
neighbour	127.0.0.53
neighbour	fe80::1
{address}
bmc	there
bmc	10.0.0.111
end
logout
"""


@pytest.mark.parametrize(
    "address",
    ["address	eth0 10.0.0.11/24 dynamic", "address	- 10.0.0.11 -"],
    ids=["ip", "no ip"],
)
def test_what_a_host_says(address: str) -> None:
    found = parse("n1", ANSWER.format(address=address))
    assert (found.hostname, found.claim, found.cores, found.watchdog) == ("n1", "c1 01JZ", 8, True)
    assert [disk.alias for disk in found.disks] == ["/dev/sda", "/dev/disk/by-id/wwn-0x5000"]
    assert found.disks[1].size == 2_048_000_000_000
    first, second = found.nics
    assert first.addresses == (IPv4Interface("10.0.0.11/24"),)
    assert (second.link, second.busy, second.speed) == (None, True, 0)
    assert found.neighbours == {IPv4Address("10.0.0.1"), IPv4Address("10.0.0.7")}
    assert (found.has_bmc, found.bmc) == (True, IPv4Address("10.0.0.111"))


def test_a_container_without_drives_has_a_file_for_a_disk() -> None:
    answer = ANSWER.format(address="").replace("bmc	there", "container	yes")
    assert "file:10GB" not in [disk.alias for disk in parse("n1", answer).disks]
    (file,) = parse("n1", answer.replace("\ndisk", "\nnone")).disks
    assert (file.alias, file.state) == ("file:10GB", "empty")


@pytest.mark.parametrize(
    "answer",
    ["", "Welcome\n", ANSWER.partition("end")[0], ANSWER.replace("cores	8", "cores	many")],
)
def test_anything_else_is_refused(answer: str) -> None:
    with pytest.raises(Permanent, match="n1: cannot parse its hardware report"):
        parse("n1", answer.replace("{address}", "address	eth0 10.0.0.11/24 fixed"))


def test_the_script_speaks_the_language_of_the_parser() -> None:
    answer = subprocess.run(["sh", "-s"], input=SCRIPT, text=True, capture_output=True, check=True)
    found = parse("here", answer.stdout)
    assert found.cores > 0
    assert found.memory > 2**28
