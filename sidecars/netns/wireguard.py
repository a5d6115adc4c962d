"""A WireGuard gateway into a project's subnet, in the kernel or else with wireguard-go."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from ipaddress import IPv4Address

from sidecars.netns.namespace import NIC
from sidecars.netns.program import Program, Rejected
from sidecars.netns.records import Assignment, Json
from sidecars.netns.units import Unit
from sidecars.runtime.files import write_durably
from sidecars.runtime.process import run
from sidecars.runtime.waiting import becomes_true

PORT, OVERHEAD = 51820, 80
CLIENTS = "198.18.0.0/15"  # reserved for benchmarks (RFC 2544), so no laptop's network uses it
KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
START_SECONDS, CHECK_SECONDS, ANSWER_SECONDS = 10.0, 10.0, 3.0


def render(config: Json) -> str:
    """Render the configuration for `wg`. `peers` maps public keys to addresses. Pure."""
    if not all(map(KEY.fullmatch, (config["key"], *config["peers"]))):
        raise Rejected("a WireGuard key is malformed")
    return f"[Interface]\nListenPort = {PORT}\nPrivateKey = {config['key']}\n" + "".join(
        f"[Peer]\nPublicKey = {key}\nAllowedIPs = {IPv4Address(address)}/32\n"
        for key, address in config["peers"].items()
    )


class WireGuard(Program):
    """A gateway's replica. VMs see its address, so they need no route to the clients."""

    _checked = float("-inf")

    @property
    def _device(self) -> str:
        """Unique on the host, since wireguard-go names its socket after it."""
        return self.namespace.name

    def forwarding(self, wanted: Assignment) -> str:
        return f"""\
  chain forward {{
    type filter hook forward priority filter; policy drop;
    ct state established,related accept
    iifname "{self._device}" ip daddr {wanted.subnet.cidr} ip daddr != @protected accept
  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat;
    oifname "{NIC}" ip saddr {CLIENTS} masquerade
  }}
"""

    def apply(self, wanted: Assignment) -> None:
        inside, device = self.namespace.run, self._device
        file, userspace = self.namespace.directory / "wg.conf", Unit(self.namespace, "wireguard")
        write_durably(file, render(wanted.group.config), 0o600)
        if not inside("ip", "link", "show", device, check=False):
            try:
                inside("ip", "link", "add", device, "type", "wireguard")
            except OSError:
                self._start(userspace)
        self.unit = userspace if userspace.running else None
        self._wg("syncconf", device, str(file))
        inside("ip", "link", "set", device, "mtu", str(wanted.subnet.mtu - OVERHEAD), "up")
        inside("ip", "route", "replace", CLIENTS, "dev", device)

    def _start(self, unit: Unit) -> None:
        unit.start(
            ["wireguard-go", "--foreground", self._device],
            "Restart=no",  # it would come back without its configuration
            "RuntimeDirectory=wireguard",
            "RuntimeDirectoryPreserve=yes",
            "CapabilityBoundingSet=CAP_NET_ADMIN",
            f"Slice={self.slice}",
        )
        becomes_true(self._answers, START_SECONDS)

    def _answers(self) -> bool:
        with suppress(OSError):
            return bool(self._wg("show", self._device, "listen-port"))
        return False

    def _wg(self, *words: str) -> str:
        return run("nsenter", f"--net={self.namespace.path}", "wg", *words, seconds=ANSWER_SECONDS)

    def check(self) -> dict[str, bool]:
        if time.monotonic() - self._checked > CHECK_SECONDS:
            if self._wg("show", self._device, "listen-port") != str(PORT):
                raise OSError("WireGuard is not listening")
            self._checked = time.monotonic()
        return {}
