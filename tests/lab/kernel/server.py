"""A kernel host with a real server's packages and devices."""

from contextlib import contextmanager

from bob.toolchain import bundle
from tests.lab.kernel.host import SERVER, KernelHost, system

DEVICES = (
    "-cpu", "max", "-device", "i6300esb", "-action", "watchdog=poweroff",
    "-device", "ipmi-bmc-sim,id=bmc,guid=a1234567-89ab-cdef-a123-45678000b001",
    "-device", "isa-ipmi-kcs,bmc=bmc",
)  # fmt: skip


class Server(KernelHost):
    """Debian 13 with AppArmor, libvirt and Ceph."""

    def start(self):
        self.boot(*DEVICES)

    def install_bob(self):
        self.send(bundle.ensure("3.13", "x86_64").packed, "/root/bob.deb")
        self.run("dpkg-deb -x /root/bob.deb /opt/code && sync")

    def python(self, code):
        return self.run("PYTHONPATH=/opt/code python3 -S -", code)

    def apparmor_denials(self):
        log = self.run("journalctl -o cat _TRANSPORT=kernel _TRANSPORT=audit").splitlines()
        assert any("profile_load" in line for line in log)
        return [line for line in log if 'apparmor="DENIED"' in line]


@contextmanager
def new_server(directory):
    """A server that is not booted yet. It needs no further downloads."""
    bundle.ensure("3.13", "x86_64")
    made = Server(directory, system(server=SERVER))
    try:
        yield made
    finally:
        made.power_off()
