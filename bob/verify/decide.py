"""Turns the probes' output into check results. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from bob.provision.host.fitness import KVM_CURE
from bob.verify.model import Check, Result, Status
from computeha.bmc.power import owners

Answers = Mapping[str, Mapping[str, Any]]
"""Probe output by host."""
MAX_SKEW = 0.5  # seconds
# Limits in seconds for a synchronous write. Raft and Galera wait for the system disk at each
# change.
SYSTEM_WRITE, VM_WRITE = 0.020, 0.050
SANDBOX_SLOWER = 20
NAMED = 4


def _listed(names: Collection[str]) -> str:
    more = f" and {len(names) - NAMED} more" if len(names) > NAMED else ""
    return ", ".join(sorted(names)[:NAMED]) + more


def _each(
    check: Check, names: Collection[str], faults: Mapping[str, tuple[str, str]], good: str
) -> Iterator[Result]:
    """Yield one result for all hosts that pass, and one with a fix for each that fails."""
    if passed := [name for name in names if name not in faults]:
        yield Result(check, _listed(passed), Status.PASS, good)
    yield from (Result(check, name, Status.FAIL, *fault) for name, fault in faults.items())


def kvm(compute: Answers, *, sandbox: bool) -> Iterator[Result]:
    """Check that each host has KVM, according to the compute service's reports."""
    without = [name for name, host in compute.items() if not host["kvm"]]
    if not compute:
        yield Result(Check.KVM, "", Status.SKIP, "there is no cloud", "bob deploy cloud")
    elif sandbox and without:
        yield Result(Check.KVM, _listed(without), Status.SKIP, "this sandbox emulates its VMs")
    else:
        fault = "has no KVM, so its VMs are emulated", f"{KVM_CURE}, and reboot it"
        yield from _each(Check.KVM, compute, dict.fromkeys(without, fault), "runs VMs with KVM")


def clocks(hosts: Answers) -> Iterator[Result]:
    """Check that each host's clock is synchronized and close to the median."""
    middle = sorted(each["offset"] for each in hosts.values())[len(hosts) // 2]
    faults = {}
    for name, host in hosts.items():
        if abs(skew := host["offset"] - middle) > MAX_SKEW:
            faults[name] = f"differs from the others by {skew:+.1f} s", "on it: chronyc makestep"
        elif not host["synchronized"] and not host["sandbox"]:
            faults[name] = "is not synchronized", "allow NTP, or on it: apt install chrony"
    return _each(Check.CLOCK, hosts, faults, f"within {MAX_SKEW:g} s of the others")


def system_disks(hosts: Answers) -> Iterator[Result]:
    """Check the median latency of synchronous writes to each host's system disk."""
    fix = "put /var/lib on an SSD with power-loss protection, or find what keeps it busy"
    faults = {
        name: (f"a synchronous write to the system disk takes {_ms(host['write'])}", fix)
        for name, host in hosts.items()
        if host["write"] > SYSTEM_WRITE * (SANDBOX_SLOWER if host["sandbox"] else 1)
    }
    worst = max((each["write"] for name, each in hosts.items() if name not in faults), default=0)
    return _each(Check.DISK, hosts, faults, f"system disk: {_ms(worst)} a write, or less")


def vm_disk(seconds: float, *, sandbox: bool) -> Result:
    """Check the mean latency of a guest's synchronous writes."""
    detail = f"{_ms(seconds)} a synchronous write"
    if seconds <= VM_WRITE * (SANDBOX_SLOWER if sandbox else 1):
        return Result(Check.DISK, "a VM", Status.PASS, detail)
    fix = "see bob storage status; Ceph needs SSDs with power-loss protection, and 10 Gbit/s"
    return Result(Check.DISK, "a VM", Status.FAIL, detail, fix)


def _ms(seconds: float) -> str:
    return f"{1000 * seconds:.1f} ms"


def networks(groups: Sequence[Answers]) -> Iterator[Result]:
    """Yield one result per network, blaming the hosts with the most failures."""
    mtus: dict[str, dict[str, int]] = defaultdict(dict)
    silent: dict[str, Counter[str]] = defaultdict(Counter)
    short: dict[str, Counter[str]] = defaultdict(Counter)
    for group in groups:
        for name, lanes in group.items():
            for lane, found in lanes.items():
                mtus[lane][name] = found["mtu"]
                for peer in (other for other in group if other != name and lane in group[other]):
                    if (size := found["heard"].get(peer, 0)) < group[peer][lane]["mtu"]:
                        (short if size else silent)[lane].update((name, peer))
    for lane, by_host in mtus.items():
        ((mtu, _),) = Counter(by_host.values()).most_common(1)
        odd = [name for name, its in by_host.items() if its != mtu]
        if silent[lane]:
            detail = f"no frames pass to or from {_blamed(silent[lane])}"
            fix = "check the cable, and that the switch carries this VLAN on that host's ports"
        elif odd:
            detail = f"the MTU of {_listed(odd)} differs from the others' {mtu}"
            fix = "give this network the same MTU on all hosts"
        elif short[lane]:
            detail = f"frames of {mtu} bytes do not pass to or from {_blamed(short[lane])}"
            fix = f"allow an MTU of {mtu} on that host's NIC and switch ports"
        else:
            yield Result(Check.NETWORK, lane, Status.PASS, f"{len(by_host)} hosts, MTU {mtu}")
            continue
        yield Result(Check.NETWORK, lane, Status.FAIL, detail, fix)


def _blamed(failures: Counter[str]) -> str:
    return _listed([name for name, count in failures.items() if count == max(failures.values())])


def watchdogs(names: Collection[str], reported: Answers, device: str) -> Iterator[Result]:
    """Check that each host's watchdog is armed.

    `reported` is the compute HA leader's report by host. `device` is "" if compute HA is off.
    """
    if device in ("", "none") or not names:
        detail = "compute HA uses none" if device else "compute HA is off"
        return iter([Result(Check.WATCHDOG, "", Status.SKIP, detail, "see docs/compute-ha.md")])
    fault = f"{device} is not armed", "on it: modprobe ipmi_watchdog, or softdog; see bob ha status"
    faults = {name: fault for name in names if not reported.get(name, {}).get("armed")}
    return _each(Check.WATCHDOG, names, faults, "armed")


def bmcs(hosts: Answers, answers: Answers) -> Iterator[Result]:
    """Check that each BMC responds, belongs to its host and reports the power as on."""
    guids, faults = {name: host["guid"] for name, host in hosts.items()}, {}
    for name, answer in answers.items():
        if "error" in answer:
            faults[name] = f"from {answer['server']}: {answer['error']}", answer["cure"]
        elif not guids[name]:
            faults[name] = "the host cannot read its BMC's GUID", "on it: modprobe ipmi_devintf"
        elif owners(answer["guid"], guids) != [name] or answer["power"] != "on":
            faults[name] = "this BMC is not the host's own", "correct the inventory; bob apply"
    yield from _each(Check.BMC, answers, faults, "answers every server, and is the host's own")
    if without := hosts.keys() - answers.keys():
        detail = "compute HA has no BMC for it"
        yield Result(Check.BMC, _listed(without), Status.SKIP, detail, "add `bmc`; bob apply")
