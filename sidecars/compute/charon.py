"""A router's strongSwan daemon and iptables rules, with ESP in the kernel or in userspace."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import signal
import subprocess
from contextlib import suppress
from functools import cache
from pathlib import Path

from sidecars.compute import swanctl
from sidecars.compute.swanctl import Json
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.process import run
from sidecars.runtime.waiting import becomes_true

HOME = Path("/run/bob-ipsec")  # in memory, because it holds projects' keys
CHARON, TUN = "charon-systemd", "ipsec0"
ANSWER_SECONDS = 20.0


@cache
def kernel_has_esp() -> bool:
    """Try to add a security association, in a namespace that ends with the command."""
    state = f"src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 mode tunnel enc cbc(aes) 0x{'0' * 32}"
    with suppress(OSError):
        run("unshare", "--net", "ip", "xfrm", "state", "add", *state.split())
        return True
    return False


class Charon:
    """One router's strongSwan. It outlives the agent, like the router."""

    def __init__(self, router: str) -> None:
        self._namespace, self._directory = f"/run/netns/qrouter-{router}", HOME / router
        self._environment = "env", f"STRONGSWAN_CONF={self._directory}/strongswan.conf"

    def _control(self, *words: str, check: bool = True) -> str:
        return run(*self._environment, "swanctl", *words, check=check, seconds=ANSWER_SECONDS)

    def _pid(self) -> int | None:
        with suppress(OSError, ValueError):
            pid = int((self._directory / "pid").read_text())
            if self._environment[1].encode() in Path(f"/proc/{pid}/environ").read_bytes():
                return pid
        return None

    def _start(self) -> None:
        self.stop()
        self._directory.mkdir(mode=0o700)
        settings = swanctl.daemon(f"{self._directory}/vici", userspace=not kernel_has_esp())
        (self._directory / "strongswan.conf").write_text(settings)
        argv = *self._environment, "nsenter", f"--net={self._namespace}", CHARON
        started = subprocess.Popen(argv, stdin=subprocess.DEVNULL, start_new_session=True)
        (self._directory / "pid").write_text(str(started.pid))
        becomes_true(lambda: self._control("--stats", check=False), ANSWER_SECONDS)

    def stop(self) -> None:
        """End the daemon, and remove its files and any associations that it has left."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            if pid := self._pid():
                os.kill(pid, number)
            becomes_true(lambda: not self._pid(), ANSWER_SECONDS / 4)
        for each in ("state", "policy"):
            run("nsenter", f"--net={self._namespace}", "ip", "xfrm", each, "flush", check=False)
        shutil.rmtree(self._directory, ignore_errors=True)

    def reconcile(self, links: list[Json]) -> set[str]:
        """Run these connections, and return the ids of those that are up. Raises `OSError`."""
        if not self._pid():
            self._start()
        try:
            self._load({each["id"]: swanctl.connection(each) for each in links})
            installed, connecting = swanctl.associations(self._control("--list-sas"))
        except TimeoutError:
            self.stop()
            raise
        for link in filter(swanctl.initiates, links):
            for child in swanctl.children(link).keys() - installed:
                if link["id"] not in connecting:
                    self._control("--initiate", "--child", child, "--timeout", "-1", check=False)
        return {each["id"] for each in links if installed.issuperset(swanctl.children(each))}

    def _load(self, texts: dict[str, str]) -> None:
        """Load the connections, and end the sessions of those that have changed or are gone."""
        file, record = self._directory / "swanctl.conf", self._directory / "loaded"
        new = {name: hashlib.sha256(text.encode()).hexdigest() for name, text in texts.items()}
        if new != (old := json.loads(record.read_text()) if record.exists() else {}):
            write_if_changed(file, "".join(texts.values()), 0o600)
            self._control("--load-creds", "--clear", "--noprompt", "--file", str(file))
            # A cipher that strongSwan lacks leaves only that connection down.
            self._control("--load-conns", "--file", str(file), check=False)
            for name, _ in old.items() - new.items():
                self._control("--terminate", "--force", "--ike", name, check=False)
            write_if_changed(record, json.dumps(new))


def firewall_rules(links: list[Json]) -> list[tuple[str, str, str]]:
    """Return (table, chain, rule) to exempt tunnels from NAT, and drop their traffic elsewhere."""
    encrypted = "-m policy --dir out --pol ipsec" if kernel_has_esp() else f"-o {TUN}"
    plain = "-o qg-+" + " -m policy --dir out --pol none" * kernel_has_esp()
    rules = [("nat", "POSTROUTING", f"{encrypted} -j ACCEPT")] if links else []
    for link in (each for each in links if each["local_ip_vers"] == 4):
        pairs = ((a, b) for a in link["local_cidrs"] for b in link["peer_cidrs"])
        rules += (("mangle", "FORWARD", f"-s {a} -d {b} {plain} -j DROP") for a, b in pairs)
    if links:  # tunnels have a smaller MTU, and peers often filter ICMP
        clamp = "-p tcp -m tcp --tcp-flags SYN,RST SYN -j TCPMSS --set-mss 1320"
        decrypted = encrypted.replace("dir out", "dir in").replace("-o", "-i")
        rules += (("mangle", "FORWARD", f"{each} {clamp}") for each in (encrypted, decrypted))
    return rules
