import pytest

from bob.toolchain import bundle
from tests.lab.kernel.host import SERVER, KernelHost, system
from tests.scripts import install

DEVICES = (
    "-cpu", "max", "-device", "i6300esb", "-action", "watchdog=poweroff",
    "-device", "ipmi-bmc-sim,id=bmc,guid=a1234567-89ab-cdef-a123-45678000b001",
    "-device", "isa-ipmi-kcs,bmc=bmc",
)  # fmt: skip


class Server(KernelHost):
    """Debian 13 with what a real server has, and Bob's code as hosts get it."""

    def start(self):
        self.boot(*DEVICES)

    def python(self, code):
        return self.run("PYTHONPATH=/opt/code python3 -S -", code)


@pytest.fixture(scope="package")
def server(tmp_path_factory):
    made = Server(tmp_path_factory.mktemp("server"), system(server=SERVER))
    try:
        made.start()
        made.send(bundle.ensure("3.13", "x86_64").packed, "/root/bob.deb")
        made.send(install("sidecars.compute.wire", made.directory / "wire.py"), "/root/wire.py")
        made.run("dpkg-deb -x /root/bob.deb /opt/code && sync")
        yield made
    finally:
        made.power_off()
