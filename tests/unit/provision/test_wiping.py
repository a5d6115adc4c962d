"""The script that makes a host bare: it is a script, and it stays away from others' hosts."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from bob.provision import host_report, wiping
from bob.provision.wiping import OF_ANOTHER_CLUSTER, wipe_script
from sidecars.compute import units
from sidecars.compute.hypervisor import with_settings


@pytest.mark.parametrize("leave", [True, False])
def test_it_is_a_script_with_every_value_filled_in(leave: bool) -> None:
    script = wipe_script("c1 01ABC", leave=leave)
    subprocess.run(["sh", "-n"], input=script, text=True, check=True)
    assert "'c1 01ABC'" in script
    assert ("kill -INT" in script) is leave


@pytest.mark.parametrize(
    ("held", "code", "said"),
    [
        (None, 0, "bare"),
        ("", 0, "bare"),
        ("c2 01XYZ\n", OF_ANOTHER_CLUSTER, "belongs to cluster c2"),
        ("c1 01OLD\n", OF_ANOTHER_CLUSTER, "belongs to cluster c1"),  # of the same name
    ],
)
def test_only_a_host_of_the_cluster_is_touched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, held: str | None, code: int, said: str
) -> None:
    claim_file = tmp_path / "cluster"
    if held is not None:
        claim_file.write_text(held)
    monkeypatch.setattr(wiping, "CLAIM_FILE", str(claim_file))
    # Whatever went on after the look at the claim would be seen as another exit code.
    script = wipe_script("c1 01ABC").replace("\nunits=$", "\nexit 99\nunits=$")
    result = subprocess.run(["sh"], input=script, text=True, capture_output=True, check=False)
    assert (result.returncode, result.stdout.strip()) == (code, said)


@pytest.mark.parametrize("held", [True, False])
@pytest.mark.parametrize("left_running", [True, False])
def test_a_host_is_let_go_before_any_is_wiped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, held: bool, left_running: bool
) -> None:
    """Its watchdog is stopped only when the daemon could not do it, and on no other's host."""
    (tmp_path / "cluster").write_text("c1 01ABC\n" if held else "c2 01XYZ\n")
    watchdog, promise = tmp_path / "dev" / "watchdog", tmp_path / "watchdog"
    watchdog.parent.mkdir()
    watchdog.touch()
    if left_running:
        promise.write_bytes(b'\0\1{"schema":1,"watchdog":"' + bytes(watchdog) + b'","seconds":10}')
    monkeypatch.setattr(wiping, "CLAIM_FILE", str(tmp_path / "cluster"))
    monkeypatch.setattr(wiping, "HA_RUN_DIR", tmp_path)
    fake = tmp_path / "systemctl"
    fake.write_text(f'#!/bin/sh\necho "$@" >>{tmp_path}/asked\n')
    fake.chmod(0o755)
    script = wiping.let_go_script("c1 01ABC").replace("'/dev/", f"'{tmp_path}/dev/")
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    subprocess.run(["sh"], input=script, text=True, check=True, env=environment)
    asked = tmp_path / "asked"
    assert (asked.read_text() if asked.exists() else "") == ("stop computeha\n" if held else "")
    assert watchdog.read_text() == ("V" if held and left_running else "")


@pytest.fixture
def compute(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[], list[str]]:
    """A host that runs virtual machines, below a folder; what ending them asks of its programs."""
    units, home, programs = (tmp_path / name for name in ("units", "home", "programs"))
    for folder in (units, home, programs, tmp_path / "proc/7"):
        folder.mkdir(parents=True)
    libvirt, asked = tmp_path / "libvirtd.conf", tmp_path / "asked"
    libvirt.write_text(with_settings("mine = 1\n", b""))
    monkeypatch.setattr(wiping, "UNIT_DIR", units)
    monkeypatch.setattr(wiping, "COMPUTE_HOME", home)
    monkeypatch.setattr(wiping, "LIBVIRT_CONFIG", libvirt)
    answers = {
        "systemctl": "", "kill": "", "ovs-vsctl": "", "python3": "",
        "ip": '[ "$*" != "netns list" ] || printf "qrouter-1 (id: 0)\\nmine\\n"',
        "virsh": """case "$*" in
            "list --all --name") [ -e gone ] || printf "instance-1\\n\\n" ;;
            secret-list) printf " UUID  Usage\\n---\\n f1   ceph client.nova\\n" ;;
            undefine*) touch gone ;;
        esac""",
    }  # fmt: skip
    for name, answer in answers.items():
        (programs / name).write_text(f'#!/bin/sh\necho "{name} $*" >>{asked}\n{answer}\n')
        (programs / name).chmod(0o755)
    (tmp_path / "proc/7/cgroup").write_text("0::/system.slice/bob-vm-router.service\n")

    def end() -> list[str]:
        script = wiping._end_vms().replace("/proc/", f"{tmp_path}/proc/")
        environment = {"PATH": f"{programs}:/usr/bin:/bin"}
        subprocess.run(["sh"], input=script, text=True, check=True, env=environment, cwd=tmp_path)
        return asked.read_text().splitlines() if asked.exists() else []

    return end


def test_what_runs_virtual_machines_ends_with_them(
    tmp_path: Path, compute: Callable[[], list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(units, "HOME", tmp_path / "home")
    monkeypatch.setattr(units, "CONFIG", tmp_path / "home/etc")
    names = (
        "nova.conf",
        "neutron.conf",
        "wire.py",
        "enter.sh",
        "start.py",
        "switch.py",
        "router.py",
        "dhcp.py",
    )
    config = dict.fromkeys(names, "")
    here = units.Host("n1", "10.0.0.11", "", kvm=True, datapath="system")
    found = units.units(here, Path("/images/1"), config, routes=True)
    for name, text in found.items():
        (tmp_path / f"units/{name}.service").write_text(text.replace("/usr/bin/", ""))
    asked = compute()
    ours = {f"systemctl disable --now {name}.service" for name in found}
    assert ours <= set(asked)
    assert {"kill -KILL 7", "ip netns delete qrouter-1", "virsh secret-undefine f1"} <= set(asked)
    assert "virsh destroy instance-1" in asked
    assert asked.index("virsh destroy instance-1") > max(map(asked.index, ours))
    assert f"python3 {tmp_path}/home/wire.py {here.wire} --leave" in asked
    assert any(line.endswith("libvirtd.service") for line in asked)
    assert asked[-1] == "systemctl disable --now openvswitch-switch.service"
    assert (tmp_path / "libvirtd.conf").read_text() == "mine = 1\n"


def test_what_others_have_made_to_run_virtual_machines_stays(
    tmp_path: Path, compute: Callable[[], list[str]]
) -> None:
    (tmp_path / "units/nova-compute.service").write_text("[Service]\nExecStart=nova-compute\n")
    assert compute() == []


def test_who_makes_a_host_bare_is_seen_though_nobody_waits_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cluster").write_text("c1 01ABC\n")
    pid = tmp_path / "pid"
    monkeypatch.setattr(wiping, "CLAIM_FILE", str(tmp_path / "cluster"))
    monkeypatch.setattr(wiping, "WIPING", str(pid))
    (look,) = (line for line in host_report.SCRIPT.splitlines() if host_report.WIPING in line)
    look = f'say() {{ echo "$1 $2"; }}\n{look.replace(host_report.WIPING, str(pid))}\n'
    script = wipe_script("c1 01ABC").replace("\nunits=$", f"\n{look}exit\nunits=$")

    def run(text: str) -> str:
        return subprocess.run(["sh"], input=text, text=True, capture_output=True).stdout.strip()

    assert run(script) == "wiping active"
    assert run(look) == ""
