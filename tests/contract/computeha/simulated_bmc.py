"""A BMC on the loopback address: OpenIPMI's simulator, with a process that sleeps for a host."""

from __future__ import annotations

import hashlib
import os
import re
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import bcrypt

from bob.sandbox import simulator
from bob.waiting import wait_for
from computeha.bmc.session import Account
from tests.contract import certificates
from tests.contract.clients.loopback_agents import free_ports

LOOPBACK = "127.0.0.1"
GUID = "a123456789abcdefa12345678000b001"
PASSWORD = "correct-horse"
START_SECONDS = 60.0

CONFIGURATION = """\
name "n1"
set_working_mc 0x20
  startlan 1
    addr {address} {port}
    priv_limit admin
    allowed_auths_admin none md2 md5 straight
    guid {guid}
  endlan
{host}
  user 2 true "admin" "{password}" admin 10 none md2 md5 straight
"""
SLEEPER = """\
  serial 15 {address} {serial} codec VM
  startcmd "sleep 600"
  startnow true
  poweroff_wait 0
  kill_wait 1"""
EMULATION = """\
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
"""


@dataclass(frozen=True)
class SimulatedBmc:
    """The simulator's process, and how to log in."""

    process: subprocess.Popen[bytes]
    account: Account

    def hang(self) -> None:
        """It takes what is sent, and answers nothing."""
        os.kill(self.process.pid, signal.SIGSTOP)

    def sessions(self) -> int:
        """How many are open, by a client of its own."""
        said = subprocess.run(
            ["ipmitool", "-I", "lanplus", "-C", "3", "-H", LOOPBACK, "-p", str(self.account.port),
             "-U", "admin", "-P", PASSWORD, "session", "info", "active"],
            capture_output=True, text=True, check=True, timeout=60,
        ).stdout  # fmt: skip
        found = re.search(r"active sessions\s+: (\d+)", said)
        assert found, said
        return int(found[1]) - 1


@contextmanager
def simulated_bmc(folder: Path) -> Iterator[SimulatedBmc]:
    """It runs with its host until the end; the first time it is fetched."""
    port, serial = free_ports(2)
    host = SLEEPER.format(address=LOOPBACK, serial=serial)
    with running(folder, LOOPBACK, port, host) as process:
        yield SimulatedBmc(process, Account(LOOPBACK, "admin", PASSWORD, port))


@contextmanager
def running(
    folder: Path, address: str, port: int, host: str, within: tuple[str, ...] = ()
) -> Iterator[subprocess.Popen[bytes]]:
    """The simulator, as soon as it answers. `host`: the lines about what it switches on and off;
    `within`: a command that runs others elsewhere."""
    (folder / "state").mkdir(parents=True)
    text = CONFIGURATION.format(address=address, port=port, host=host, guid=GUID, password=PASSWORD)
    (folder / "lan.conf").write_text(text)
    (folder / "sim.emu").write_text(EMULATION)
    command = [*within, *simulator.command(simulator.ensure(lambda _: None)), "-n"]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(
            [*command, "-c", "lan.conf", "-f", "sim.emu", "-s", "state"], cwd=folder,
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
        )  # fmt: skip

    def ready() -> bool:
        text = (folder / "log").read_text()
        assert process.poll() is None, text
        return "Opened UDP port" in text

    try:
        wait_for(ready, what="the BMC is there", deadline=START_SECONDS)
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # with the host
        process.wait()


@contextmanager
def redfish(
    home, address, port, systems, program=(sys.executable, "-m", "sushy_tools.emulator.main")
):
    """Run sushy-tools' emulator, and yield its certificate's fingerprint."""
    (home / "pem").write_text(certificates.bundle("bmc", "bmc"))
    (home / "users").write_bytes(b"admin:" + bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)))
    settings = {
        "LISTEN_IP": address, "LISTEN_PORT": port, "STATE_DIR": str(home),
        "SSL_CERT": str(home / "pem"), "SSL_KEY": str(home / "pem"),
        "AUTH_FILE": str(home / "users"), "FAKE_DRIVER": True,
        "FAKE_SYSTEMS": systems,
    }  # fmt: skip
    (home / "conf").write_text(
        "".join(f"SUSHY_EMULATOR_{k} = {v!r}\n" for k, v in settings.items())
    )
    argv = [*program, "--config", home / "conf"]
    with (home / "log").open("w") as log, subprocess.Popen(argv, stdout=log, stderr=log) as process:

        def certificate():
            assert process.poll() is None, (home / "log").read_text()
            try:
                return ssl.get_server_certificate((address, port))
            except OSError:
                return ""

        try:
            pem = wait_for(certificate, what="the emulator", deadline=START_SECONDS)
            yield hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()
        finally:
            process.terminate()
