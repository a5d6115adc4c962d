"""How VMs of a vCenter are selected, and what the report says of them."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from pyVmomi import vim

from bob.cloud.failover import Load
from bob.errors import UsageError
from bob.vmware import items, report, sense
from bob.vmware.report import Choices, Destination, Guest

CLOUD = Destination(["lan"], {"n1": Load(4096, 8)}, ["old"], ["used"], {"done": "web"})
DISK = vim.vm.device.VirtualDisk


def item(name, folder="a", **changes):
    made = items.Item("vm-7", items.VM, name, f"dc/{folder}/{name}", "stopped", "", 1, 2048)
    return replace(made, **changes)


def guest(name, **changes):
    return replace(Guest(item(name), name, (2**30,), ("A=B",), (name,)), **changes)


@pytest.mark.parametrize(
    ("guests", "state", "words"),
    [
        ([guest("Web (1)")], "ready", "name='web-1'"),
        ([guest("数据库")], "ready", "name='vm-7'"),
        ([guest("done", item=item("old", state="running"))], "imported", "name='web'"),
        ([guest("a", item=item("a", state="suspended"))], "blocked", "it is suspended"),
        ([guest("Old")], "blocked", "old is taken"),
        ([guest("a b"), guest("A_B")], "blocked", "a-b is taken"),
        ([guest("used")], "blocked", "MAC address is in use"),
        ([guest("a"), guest("b"), guest("c")], "blocked", "no host has room"),
        ([guest("a"), guest("old"), guest("c")], "ready", "networks=['lan']"),
        ([guest("a", networks=("lan", "DMZ"))], "blocked", "network 'DMZ' to one of: lan"),
    ],
)
def test_the_verdict_on_the_last_vm(guests, state, words):
    *_, last = report.judge(guests, Choices(report.parse_map(["A=B = lan", " "])), CLOUD)
    assert (last.state, words in str(last)) == (state, True)


@pytest.mark.parametrize("lines", [["lan"], ["=lan"], ["a="], ["a=b", "a=c"]])
def test_a_bad_mapping(lines):
    with pytest.raises(UsageError, match="mapping"):
        report.parse_map(lines)


@pytest.mark.parametrize(
    ("device", "words"),
    [
        (DISK(backing=DISK.RawDiskMappingVer1BackingInfo()), "raw device mapping"),
        (DISK(backing=DISK.FlatVer2BackingInfo(diskMode="independent_persistent")), "independent"),
        (DISK(backing=DISK.FlatVer2BackingInfo(sharing="sharingMultiWriter")), "shares a disk"),
        (vim.vm.device.VirtualTPM(), "TPM"),
    ],
)
def test_hardware_that_cannot_be_exported(device, words):
    config = vim.vm.ConfigInfo(hardware=vim.vm.VirtualHardware(device=[device]))
    server = SimpleNamespace(instance="i", managed=lambda *_: SimpleNamespace(config=config))
    assert words in sense.guest(server, item("a"), [], "").obstacles[-1]


def test_a_name_never_selects_two_vms():
    known = [item("web", "a", id="1"), item("web", "ab", id="2"), item("db [old]", "ab", id="3")]
    for patterns, ids in ((["dc/a"], "1"), (["w*", "dc/ab/"], "123"), (["db [old]"], "3")):
        assert "".join(each.id for each in items.select(known, patterns)) == ids
    for pattern, reason in (("web", "ambiguous"), ("", "no VM matches")):
        with pytest.raises(UsageError, match=reason):
            items.select(known, [pattern])
