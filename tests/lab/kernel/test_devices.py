"""KVM, watchdogs, the BMC's device and dhcpcd, on Debian 13's kernel."""

import pytest

from computeha.bmc.power import spellings
from sidecars.compute import cpus
from sidecars.compute.units import INSIDE, RESOLVER, RESOLVER_TEXT

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]


def test_a_host_with_kvm_is_recognized_and_its_cpu_is_read(server):
    server.run("modprobe kvm_amd; udevadm settle")
    assert server.python("from sidecars.compute import host; print(host.can_kvm())") == "True"
    cpu = cpus.parse(server.run("virsh domcapabilities --virttype=kvm"))
    assert ("qemu64" in cpu.models, cpu.machine.startswith("pc-i440fx-")) == (True, True)
    assert cpus.settings(cpus.SHARED, [cpu, cpu]) == "cpu_mode = host-model\n"


def test_a_unit_keeps_consul_when_dhcpcd_rewrites_the_host_s_resolvers(server):
    (mounts,) = (line for line in INSIDE.splitlines() if line.startswith("BindReadOnlyPaths"))
    server.run(f"mkdir -p /root/etc /etc/bob; cat >/root/etc/{RESOLVER}", RESOLVER_TEXT)
    lease = "interface=eth0 protocol=dhcp reason=RENEW if_up=true if_configured=true"
    renew = f"{lease} new_domain_name_servers=10.0.2.3 /usr/lib/dhcpcd/dhcpcd-run-hooks"
    server.run(
        "rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf; systemd-run -q "
        f"-u compute -p Type=exec -p '{mounts.format(config='/root/etc')}' sleep 600; {renew}"
    )
    assert "10.0.2.3" in server.run("cat /etc/resolv.conf")
    inside = server.run("cat /proc/$(systemctl show -P MainPID compute)/root/etc/resolv.conf")
    assert inside == RESOLVER_TEXT.strip()


def test_the_bmc_is_read_through_the_kernel_s_driver(server):
    server.run("modprobe -a ipmi_si ipmi_devintf; udevadm settle")
    found = server.python(
        "from computeha.node import ipmi\n"
        "timer = ipmi.BmcTimer(600); timer.arm(); assert timer._is_fed()\n"
        "timer.disarm(); assert not timer._is_fed()\n"
        "ipmi.GET_GUID = 0x08  # QEMU has Get Device GUID, but not Get System GUID\n"
        "print(ipmi.guid())"
    )
    assert found in spellings("a123456789abcdefa12345678000b001")


def test_an_unfed_watchdog_stops_the_host_and_a_loaded_driver_returns(server):
    server.run("modprobe softdog")
    server.python("from bob.agent import kernel; kernel.reconcile(kernel.Machine())")
    assert server.run("sync; cat /proc/sys/net/ipv4/neigh/default/gc_thresh3") == "16384"
    server.python(
        "from computeha.node.watchdog import DeviceTimer, Path\n"
        "timer = DeviceTimer(Path('/dev/watchdog'), 10); timer.arm(); timer.feed()\n"
        "assert not timer.soft"
    )
    server.process.wait(60)
    server.start()
    server.run("systemctl unmask systemd-modules-load; systemctl start systemd-modules-load")
    assert server.run("ls -d /sys/module/softdog")
