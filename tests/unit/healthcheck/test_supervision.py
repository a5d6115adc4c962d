import os
import signal
import socket
import subprocess
import sys
from dataclasses import replace

import pytest

from bob.daemon import host_faults, vm_pauses
from bob.daemon.host_faults import STORAGE, HostFaults
from bob.errors import Permanent
from bob.monitoring.settings import STORE_PORT
from bob.provision import agents
from bob.waiting import wait_for
from healthcheck.doctor.causes import CLUSTER, Line, causes
from healthcheck.findings import Finding, Level
from healthcheck.node.facts import Mount, Space, Unit
from healthcheck.supervision import daemons, decide, pings, storage
from healthcheck.supervision.decide import Act, Look, Policy
from healthcheck.supervision.paused_vms import PausedVms
from healthcheck.supervision.supervisor import SYSTEM_DISK, disk_faults
from healthcheck.supervision.tasks import Tasks
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock

STEP = 5.0
VM = "0b1e3a0c-1111-2222-3333-444455556666"


def play(seconds, look, *, saturated=False, track=None, start=0):
    """Feed `look(second)` to the rules; return the track, and the acts by second."""
    acts = {}
    for now in range(start, start + seconds + 1, int(STEP)):
        track = decide.advance(track, look(now), STEP, saturated=saturated)
        track, act = decide.decide(track, now)
        acts |= {now: act} if act else {}
    return track, acts


def running(policy=daemons.OVS, **fixed):
    return lambda now: replace(Look("d", policy, "active", 7, now, now, True), **fixed)


@pytest.mark.parametrize("saturated", [False, True])
def test_a_frozen_daemon_is_killed_however_busy_the_host_is(saturated):
    track, acts = play(15, running(cpu=1, answered=False), saturated=saturated)
    assert acts == {15: Act.KILL}
    assert decide.judge(track, 15).level is Level.CRITICAL


def test_a_slow_daemon_is_left_alone_while_the_cpus_are_saturated():
    track, acts = play(1200, running(answered=False), saturated=True)
    assert (acts, decide.judge(track, 1200), track.is_fault) == ({}, None, False)


@pytest.mark.parametrize("look", [running(answered=False), running(daemons.AGENT, switches=1)])
def test_a_daemon_that_runs_and_does_no_work_is_reported_long_before_its_restart(look):
    track, acts = play(30, look)
    assert (acts, decide.judge(track, 30).what) == ({}, "is not responding")
    assert play(120, look)[1] == {120: Act.KILL}


def test_a_daemon_without_a_ping_may_wait_longer_while_the_cpus_are_saturated():
    waits = running(Policy(task=True), cpu=1, answered=None)
    assert play(40, waits)[1] == {40: Act.KILL}
    assert play(200, waits, saturated=True)[1] == {200: Act.KILL}


def test_an_idle_daemon_is_healthy():
    assert play(600, running(cpu=1, switches=1))[1] == {}
    wakes = running(Policy(), answered=None)
    assert play(600, lambda now: replace(wakes(now), cpu=now // 35))[1] == {}


def test_a_restart_that_helps_leaves_only_a_note():
    track, _ = play(15, running(cpu=1, answered=False))
    track, acts = play(200, running(pid=8), track=track, start=20)
    assert (acts, track.trouble, decide.judge(track, 220).level) == ({}, 0, Level.NOTE)
    assert decide.judge(track, 1000) is None


def test_a_daemon_that_cannot_be_killed_becomes_a_fault_and_is_tried_less_often():
    track, acts = play(600, running(cpu=1, answered=False))
    assert list(acts) == [15, 45, 105, 225, 465]
    assert track.is_fault


def test_a_crash_loop_becomes_a_fault_and_ends_with_a_minute_of_health():
    track, _ = play(400, lambda now: running(daemons.AGENT, pid=1 + now // 15)(now))
    assert (track.is_fault, decide.judge(track, 400).what) == (True, "keeps failing")
    track, _ = play(70, running(daemons.AGENT), track=track, start=405)
    assert not track.is_fault


@pytest.mark.parametrize(
    ("unit", "state", "starts", "fault"),
    [
        ("ovs-vswitchd", "failed", True, True),
        ("ovs-vswitchd", "inactive", False, True),
        ("libvirtd", "inactive", False, False),
        ("nova-compute", "inactive", False, False),
        ("nova-compute", "failed", False, False),
        ("consul-mgmt", "failed", False, False),
        ("docker", "failed", True, False),
    ],
)
def test_what_somebody_has_stopped_is_not_started(unit, state, starts, fault):
    (look,) = daemons.look([Unit(unit, state, 0), Unit("bob-vm-wire", "active", 0)], {})
    track, acts = play(200, lambda _: look)
    assert (Act.START in acts.values(), track.is_fault) == (starts, fault)


def test_daemons_for_vms_do_not_count_on_other_hosts():
    units = [Unit("ovs-vswitchd", "failed", 0), Unit("bob-vm-wire", "inactive", 0, loaded=False)]
    assert list(daemons.look(units, {})) == []


def test_the_units_and_ports_are_those_that_bob_installs():
    assert (daemons.STORE, daemons.STORE_PORT) == (agents.STORE_UNIT, STORE_PORT)
    assert (daemons.WEB, daemons.WEB_PORT) == (agents.WEB_UNIT, agents.WEB_PORT)


def test_a_stopped_process_makes_no_progress():
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as child:
        try:
            first = daemons.progress(child.pid)
            while daemons.progress(child.pid) == first:
                os.sched_yield()
            child.send_signal(signal.SIGSTOP)
            os.waitpid(child.pid, os.WUNTRACED)
            assert any(daemons.progress(child.pid) == daemons.progress(child.pid) for _ in range(9))
        finally:
            child.kill()
    with pytest.raises(OSError, match="Invalid argument"):
        daemons.progress(child.pid)


def test_a_marked_task_is_found_with_its_workers_and_killed():
    task = {"NOMAD_JOB_NAME": f"job{os.getpid()}", "NOMAD_TASK_NAME": "t"}
    name, tasks = f"job{os.getpid()}/t", Tasks()
    argv = ["/bin/sh", "-c", "env -i /bin/sh -c 'echo; exec sleep 60' & wait"]

    def looks():
        return [each.pid for each in tasks.look() if each.unit == name]

    with subprocess.Popen(argv, env=task | {"BOB_NEVER_IDLE": "1"}, stdout=subprocess.PIPE) as root:
        root.stdout.readline()
        tasks.scan()
        assert looks() == [root.pid]
        tasks.kill(name)
        root.communicate(timeout=30)  # the worker holds the pipe, too
    assert looks() == [0]
    wait_for(lambda: tasks.scan() and not looks(), what="the task is forgotten", deadline=30)


def test_a_ping_tells_silence_from_absence_and_gets_a_late_answer(tmp_path, monkeypatch):
    monkeypatch.setattr(pings, "SECONDS", 0.02)
    monkeypatch.chdir(tmp_path)
    kept, once = pings.Persistent("s.7", b"?"), pings.unix("s.{pid}", b"?")
    assert (kept(7), once(7)) == (None, None)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("s.7")
        server.listen()
        assert (kept(7), kept(7), once(7)) == (False, False, False)
        with server.accept()[0] as connection:
            assert connection.recv(9) == b"?"
            connection.sendall(b"!")
            assert kept(7) is True
        assert kept(7) is None


def after(*answers, saturated=False):
    found = storage.Storage()
    for number, answer in enumerate(answers):
        found = storage.advance(found, answer, 10.0 * number, saturated=saturated)
    return found


@pytest.mark.parametrize(
    ("answers", "level", "fault"),
    [
        (["ok", "timeout", "timeout"], Level.OK, ""),
        (["ok", "timeout", "unreachable", "unreachable"], Level.CRITICAL, ""),
        (["ok", "timeout", *["unreachable"] * 5], Level.CRITICAL, STORAGE),
        (["unreachable"] * 6, Level.CRITICAL, storage.CONNECTION),
        ([*["timeout"] * 5, "ok", "timeout"], Level.OK, ""),
        (["Operation not permitted"] * 9, Level.WARNING, ""),
        ([*["the probe has crashed or hangs"] * 9, "timeout"], Level.OK, ""),
    ],
)
def test_only_repeated_timeouts_of_real_io_can_fence_a_host(answers, level, fault):
    found = after(*answers)
    assert (storage.judge(found).level, found.fault) == (level, fault)
    assert not after(*answers, saturated=True).fault


def test_a_host_is_a_witness_only_long_after_its_last_failure():
    assert after(*["ok"] * 13).is_witness(120)
    assert not after(*["ok"] * 13, "timeout", *["ok"] * 11, saturated=True).is_witness(240)


def test_the_client_keeps_a_child_that_works_and_replaces_one_that_fails(tmp_path, monkeypatch):
    config, started = tmp_path / "ceph.conf", tmp_path / "started"
    script = f'echo >>{started}; while read -r _; do tail -n1 "$0"; done'
    client = storage.Client(config, ("sh", "-c", script))
    assert client.ask() == ""
    config.write_text("mon_host = x\nok\n")
    assert (client.ask(), client.ask()) == ("ok", "ok")
    config.write_text("mon_host = x\ntimeout\n")
    assert (client.ask(), client.ask()) == ("timeout", "timeout")
    assert started.read_text() == "\n" * 2
    monkeypatch.setattr(storage, "SILENT_SECONDS", 0.01)
    assert "hangs" in storage.Client(config, ("sh", "-c", "sleep 60")).ask()


def test_an_outage_of_ceph_explains_each_hosts_io():
    hangs = storage.judge(after(*["timeout"] * 3))
    for level, expected in ((Level.CRITICAL, {1: 0, 2: 0}), (Level.WARNING, {})):
        lines = [Line(CLUSTER, Finding(level, "Ceph", "")), Line("n1", hangs), Line("n2", hangs)]
        assert causes(lines, {}, {}) == expected


def test_only_the_file_system_of_libvirts_state_is_the_system_disk():
    def faults(**free):
        spaces = (
            Space(Mount(f"/{name}".rstrip("_"), "ext4"), 2**40, n) for name, n in free.items()
        )
        return list(disk_faults(spaces))

    assert faults(_=0) == faults(_=2**35, var=0) == [SYSTEM_DISK]
    assert faults(_=2**35, boot=0) == faults(_=0, var=2**35) == faults() == []


def test_compute_ha_ignores_a_stale_or_damaged_report(tmp_path):
    file = tmp_path / "faults.json"
    assert host_faults.read(0, file) == HostFaults()
    host_faults.write(HostFaults((STORAGE,)), 100.0, file)
    assert host_faults.read(110, file).faults == (STORAGE,)
    assert host_faults.read(200, file) == HostFaults()
    file.write_text("{")
    assert host_faults.read(110, file) == HostFaults()


class Libvirt:
    def __init__(self, directory, reason):
        self.file, self.calls, self.now, self.refuses = directory / "instance-1.xml", [], 0.0, False
        self.set("paused", reason)
        self.consul = FakeConsul(ConsulState(SimClock()))
        self.vms = PausedVms(lambda: self.now, self.record, directory, self.virsh)

    def record(self, pause):
        vm_pauses.append(self.consul, "node-01", pause)
        if self.refuses:
            raise Permanent("no response, although it was written")

    def recorded(self):
        found = vm_pauses.read_all(self.consul).get("node-01", vm_pauses.Pauses())
        assert all(each.at <= each.back for each in found.pauses)
        return [(each.vm, each.reason) for each in found.pauses]

    def set(self, state, reason):
        name = "<domstatus state='paused' reason='watchdog'"
        self.file.write_text(
            f"<domstatus state='{state}' reason='{reason}' pid='1'>\n"
            f"<domain type='qemu'><uuid>{VM}</uuid><title>{name}</title></domain></domstatus>"
        )
        os.utime(self.file, (0, len(self.calls) + 1))

    def virsh(self, verb, vm):
        if self.refuses:
            raise Permanent("refused")
        self.calls.append((verb, vm))

    def findings(self):
        self.vms.step()
        return [each.level for each in self.vms.findings]


def test_a_vm_paused_by_an_io_error_is_reported_until_it_resumes(tmp_path):
    libvirt = Libvirt(tmp_path, "ioerror")
    assert libvirt.findings() == libvirt.findings() == [Level.CRITICAL]
    libvirt.set("running", "unpaused")
    assert (libvirt.findings(), libvirt.calls) == ([], [("resume", VM)] * 2)


def test_a_pause_is_recorded_once_when_it_has_ended(tmp_path):
    libvirt = Libvirt(tmp_path, "ioerror")
    libvirt.findings()
    libvirt.findings()
    assert libvirt.recorded() == []
    libvirt.set("running", "unpaused")
    for refuses in (True, False, False):
        libvirt.refuses = refuses
        libvirt.findings()
        assert libvirt.recorded() == [(VM, "ioerror")]


def test_a_guest_whose_watchdog_has_fired_is_reset_and_reported(tmp_path):
    libvirt = Libvirt(tmp_path, "watchdog")
    libvirt.refuses = True
    assert libvirt.findings() == [Level.WARNING]
    libvirt.refuses = False
    libvirt.findings()
    libvirt.set("running", "unpaused")
    assert libvirt.findings() == [Level.WARNING]
    libvirt.now += 600
    assert (libvirt.findings(), libvirt.calls) == ([], [("reset", VM), ("resume", VM)])


@pytest.mark.parametrize("reason", ["user", "migration", "snapshot"])
def test_other_pauses_are_left_alone(tmp_path, reason):
    libvirt = Libvirt(tmp_path, reason)
    assert (libvirt.findings(), libvirt.calls) == ([], [])
