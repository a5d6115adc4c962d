"""sushy-tools' Redfish emulator for a `bare_machine`. A system's name is its chassis script."""

from subprocess import check_output

from sushy_tools.emulator import main
from sushy_tools.emulator.resources.systems import fakedriver


class Chassis(fakedriver.FakeDriver):
    def _ask(self, identity, *words):
        return check_output([self.name(identity), "0x20", *words], text=True, timeout=60)

    def get_power_state(self, identity):
        return "On" if "power:1" in self._ask(identity, "get", "power") else "Off"

    def set_power_state(self, identity, state):
        self._ask(identity, "set", "boot", self.get_boot_device(identity).lower())
        what = "reset" if "Restart" in state else "power"
        self._ask(identity, "set", what, "1" if "On" in state else "0")


if __name__ == "__main__":
    fakedriver.FakeDriver = Chassis
    main.main()
