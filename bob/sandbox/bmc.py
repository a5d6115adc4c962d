"""The BMC of an emulated host: one ipmi_sim process, reached over the LAN like any BMC."""

from __future__ import annotations

import shlex
import sys
from dataclasses import dataclass
from pathlib import Path

from bob.errors import BobError, Temporary
from bob.machine.programs import run
from bob.sandbox import helper, simulator
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.layout import BMC_PORT, BMC_USER, NodeLayout

# Seconds to wait for a host to power off before SIGTERM, and then before SIGKILL.
_POWER_OFF_WAIT, _KILL_WAIT = 20, 2
_SESSIONS = 10  # ipmi_sim's limit for one user

# The watchdog sensor must be sensor 0, else ipmi_sim ignores the expiry of the timer.
_EMULATION = """\
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
sel_enable 0x20 1000 0x0a
sensor_add 0x20 0 0 35 0x6f event-only
sensor_set_event_support 0x20 0 0 enable scanning per-state \
000000000001111 000000000000000 000000000001111 000000000000000
mc_enable 0x20
"""


@dataclass(frozen=True)
class Bmc:
    """An ipmitool client for one BMC. `password_file` has mode 0600."""

    address: str
    user: str
    password_file: Path

    def power(self, action: str) -> None:
        """Request a power action without waiting for it: on, off (hard), cycle, reset or soft."""
        self.run("chassis", "power", action)

    def is_on(self) -> bool:
        return self.run("chassis", "power", "status").strip().endswith("on")

    def run(self, *arguments: str, seconds: float = 10.0) -> str:
        """Run an ipmitool command and return its output. Raises `Temporary` on any failure."""
        command = [
            "ipmitool", "-I", "lanplus", "-H", self.address, "-U", self.user,
            "-f", str(self.password_file),
            "-C", "3",  # otherwise ipmitool probes cipher suites for ten seconds
            *arguments,
        ]  # fmt: skip
        try:
            return run(*command, seconds=seconds)
        except BobError as error:
            raise Temporary(f"BMC {self.address}: {error.message}") from None


def of(node: NodeLayout) -> Bmc:
    """Return a client for a host's BMC."""
    return Bmc(node.bmc_address, BMC_USER, node.bmc_password_file)


def configuration(node: NodeLayout, password: str, startcmd: str) -> str:
    """Render ipmi_sim's lan.conf."""
    levels = "\n".join(
        f"    allowed_auths_{level} none md2 md5 straight"
        for level in ("callback", "user", "operator", "admin")
    )
    return f"""\
name "{node.name}"
set_working_mc 0x20
  startlan 1
    addr {node.bmc_address} {BMC_PORT}
    priv_limit admin
{levels}
    guid {node.guid}
  endlan
  serial 15 127.0.0.1 {node.serial_port} codec VM
  startcmd "{startcmd}"
  startnow true
  poweroff_wait {_POWER_OFF_WAIT}
  kill_wait {_KILL_WAIT}
  user 2 true "{BMC_USER}" "{password}" admin {_SESSIONS} none md2 md5 straight
"""


def start(node: NodeLayout, switch_netns: str, sim: Path, hierarchies: Hierarchies) -> None:
    """Start a BMC, which immediately powers on its host. `sim` is ipmi_sim's directory."""
    cgroup = hierarchies.make_unified(node.helper_cgroup)
    config, emulation, state = (node.bmc / name for name in ("lan.conf", "sim.emu", "state"))
    state.mkdir(exist_ok=True)
    emulation.write_text(_EMULATION)
    mainboard = [
        sys.executable, "-S", "-B", "-m", "bob.sandbox.mainboard", str(node.host_file), node.guid
    ]  # fmt: skip
    config.touch(0o600)
    config.write_text(
        configuration(node, node.bmc_password_file.read_text(), shlex.join(mainboard))
    )
    helper.start(
        [
            "nsenter", f"--net=/run/netns/{switch_netns}",
            *simulator.command(sim),
            "-n", "-c", str(config), "-f", str(emulation), "-s", str(state),
        ],
        cgroup=cgroup,
        pid_file=node.bmc_pid_file,
        log=node.bmc / "log",
        environment=helper.python_environment(),
    )  # fmt: skip


def running(node: NodeLayout) -> bool:
    """Return whether the BMC process exists, even if it is hung."""
    return pid(node) is not None


def pid(node: NodeLayout) -> int | None:
    """Return the BMC's PID, or None if the process has exited or the PID was reused."""
    return helper.pid(node.bmc_pid_file, str(node.bmc / "lan.conf"))
