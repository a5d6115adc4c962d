import pytest

from bob.verify import decide

GUIDS = {name: f"{n}123456789abcdef" * 2 for n, name in enumerate(("n1", "n2", "n3"))}
FINE = {"offset": 0.0, "synchronized": True, "sandbox": False, "write": 0.001}


def hosts(**second):
    found = {name: FINE | {"guid": guid} for name, guid in GUIDS.items()}
    return found | {"n2": found["n2"] | second}


def failures(results):
    failed = [each for each in results if each.status == "fail"]
    assert all(each.fix for each in failed)
    return "; ".join(f"{each.subject}: {each.detail}" for each in failed)


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ({}, ""),
        ({"offset": -2.0}, "n2: differs from the others by -2.0 s"),
        ({"synchronized": False}, "n2: is not synchronized"),
        ({"write": 0.03}, "n2: a synchronous write to the system disk takes 30.0 ms"),
        ({"write": 0.03, "synchronized": False, "sandbox": True}, ""),
    ],
)
def test_clocks_and_system_disks(second, expected):
    found = hosts(**second)
    assert failures([*decide.clocks(found), *decide.system_disks(found)]) == expected


def test_only_a_sandbox_may_lack_kvm():
    compute = {"n1": {"kvm": True}, "n2": {"kvm": False}}
    assert failures(decide.kvm(compute, sandbox=False)).startswith("n2: has no KVM")
    assert failures(decide.kvm(compute, sandbox=True)) == ""


def test_swapped_bmcs_fail_and_a_missing_one_is_skipped():
    answers = {a: {"guid": GUIDS[b], "power": "on"} for a, b in (("n1", "n2"), ("n2", "n1"))}
    found = [(each.subject, each.status) for each in decide.bmcs(hosts(), answers)]
    assert found == [("n1", "fail"), ("n2", "fail"), ("n3", "skip")]


def test_an_unarmed_watchdog_fails():
    found = decide.watchdogs(["n1", "n2"], {"n1": {"armed": True}}, "/dev/watchdog")
    assert failures(found) == "n2: /dev/watchdog is not armed"


def test_a_host_with_another_mtu_is_named_although_its_frames_pass():
    mtus = {"n1": 9000, "n2": 1500, "n3": 9000}
    group = {name: {"storage": {"mtu": mtu, "heard": mtus}} for name, mtu in mtus.items()}
    assert failures(decide.networks([group])).endswith("MTU of n2 differs from the others' 9000")
