"""A rebuild of Ceph's monitors ends only the VMs that it has cut off."""

from bob.agent import cut_off_vms
from bob.agent.machine import Machine


def test_local_restarted_and_new_vms_are_spared(tmp_path, monkeypatch):
    def start(vm, pid, source="protocol='rbd'"):
        disks = f"<devices><disk><source {source}/></disk></devices>"
        status = f"<domstatus pid='{pid}'><domain><uuid>{vm}</uuid>{disks}</domain></domstatus>"
        files = {f"run/libvirt/qemu/{vm}.xml": status, f"proc/{pid}/cmdline": f"kvm\0-uuid\0{vm}"}
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)

    host, killed = Machine(tmp_path), []
    monkeypatch.setattr(cut_off_vms.os, "kill", lambda pid, _: killed.append(pid))
    start("hung", 10)
    start("local", 11, "file='/disk'")
    start("restarted", 12)
    assert cut_off_vms.end(host) == []
    cut_off_vms.note(host)
    start("restarted", 13)
    start("new", 12)
    assert (cut_off_vms.end(host), cut_off_vms.end(host), killed) == (["hung"], [], [10])
