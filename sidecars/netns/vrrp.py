"""keepalived, which moves a group's VIP between its namespaces."""

from __future__ import annotations

import re
import time
from pathlib import Path

from sidecars.netns.namespace import NIC, Namespace
from sidecars.netns.records import BACKUP, MASTER, Assignment
from sidecars.netns.units import Unit, has_stopped_parent
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.log import LOG

HUNG_SECONDS = 20.0


def render(wanted: Assignment) -> str:
    """Render keepalived.conf. Without a peer it would use multicast, so it gets loopback. Pure."""
    peers = "\n    ".join(wanted.peers or ["127.0.0.2"])
    return f"""\
global_defs {{
  router_id bob
  max_auto_priority -1
}}
vrrp_instance vip {{
  interface {NIC}
  state BACKUP
  nopreempt
  virtual_router_id 1
  priority {wanted.priority}
  advert_int 1
  down_timer_adverts 2
  garp_master_delay 1
  garp_master_refresh 10
  authentication {{
    auth_type PASS
    auth_pass {wanted.group.password}
  }}
  unicast_src_ip {wanted.replica.address}
  unicast_peer {{
    {peers}
  }}
  virtual_ipaddress {{
    {wanted.group.vip}/32
  }}
}}
"""


class Vrrp:
    """One namespace's keepalived. It runs outside the project's slice, so load cannot delay it."""

    def __init__(self, namespace: Namespace) -> None:
        self.unit, self._directory = Unit(namespace, "vrrp"), namespace.directory
        self._progress = "", time.monotonic()

    def configure(self, wanted: Assignment) -> None:
        changed = write_if_changed(self._directory / "keepalived.conf", render(wanted), 0o600)
        if changed and self.unit.running:
            self.unit.signal("HUP")

    def start(self, vip: str, needs: Unit | None) -> None:
        """Start it. If the unit that it `needs` ends, it gives up the VIP."""
        place, self._progress = self._directory, ("", time.monotonic())
        self.unit.start(
            [
                "keepalived", "--dont-fork", "--vrrp", f"--use-file={place}/keepalived.conf",
                f"--pid={place}/keepalived.pid", f"--vrrp_pid={place}/vrrp.pid",
                "--no_bfd",  # or version 2.3 needs a third PID file, in the read-only /run
            ],
            "CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW",
            "PrivateTmp=yes",
            "KillMode=mixed",
            f"ExecStopPost=ip address flush dev {NIC} to {vip}/32",
            *((f"BindsTo={needs.name}", f"After={needs.name}") if needs else ()),
        )  # fmt: skip

    def role(self, vip: str) -> str:
        """Return the role, or "" if it has none. Stops a keepalived that hangs."""
        if not self.unit.namespace.has_link:  # it is in FAULT, and could not take over
            return ""
        try:
            process = Path("/proc", str(int((self._directory / "vrrp.pid").read_text())))
            switches = (process / "status").read_text().partition("voluntary_ctxt_switches")[2]
            routes = (process / "net/fib_trie").read_text()
            switches = "" if has_stopped_parent(process.name) else switches
        except (OSError, ValueError):
            switches = routes = ""
        if switches != self._progress[0]:
            self._progress = switches, time.monotonic()
        elif self.unit.running and time.monotonic() - self._progress[1] > HUNG_SECONDS:
            LOG.warning("%s hangs; restarting it", self.unit.name)
            self.unit.stop()
            return ""
        return routes and (
            MASTER if re.search(rf" {re.escape(vip)}\s+/32 host", routes) else BACKUP
        )
