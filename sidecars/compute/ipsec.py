"""The VPNaaS device driver of the L3 agent, which imports this as `bob_ipsec` (ADR 40).

It runs one strongSwan for each active router that has connections, and restarts it when it dies.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from neutron_vpnaas.services.vpn.device_drivers import ipsec
from oslo_concurrency import lockutils

from sidecars.compute import swanctl
from sidecars.compute.swanctl import Json
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.process import run

LOG = logging.getLogger(__name__)
HOME = Path("/run/bob-ipsec")  # in memory, because it holds projects' keys
CHARON, TUN, TAG = "charon-systemd", "ipsec0", "vpnaas"
ANSWER_SECONDS, POLL_SECONDS, RESYNC_SECONDS = 20.0, 0.2, 300.0
ACTIVE, DOWN = "ACTIVE", "DOWN"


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
        deadline = time.monotonic() + ANSWER_SECONDS
        while not self._control("--stats", check=False) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)

    def stop(self) -> None:
        """End the daemon, and remove its files and any associations that it has left."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            if pid := self._pid():
                os.kill(pid, number)
            deadline = time.monotonic() + ANSWER_SECONDS / 4
            while self._pid() and time.monotonic() < deadline:
                time.sleep(POLL_SECONDS)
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


def exempt_from_nat(router: Any, links: list[Json]) -> None:
    """Keep a VM's own address in the tunnel, and drop the peer's traffic outside of it."""
    tables = router.iptables_manager.ipv4
    for name in ("nat", "mangle"):
        tables[name].clear_rules_by_tag(TAG)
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
    if links and not kernel_has_esp():
        mark = router.address_scope_mangle_rule(TUN, router.get_address_scope_mark_mask())
        rules.append(("mangle", "PREROUTING", mark))
    for table, chain, rule in rules:
        tables[table].add_rule(chain, rule, top=True, tag=TAG)
    router.iptables_manager.apply()


class Driver(ipsec.IPsecDriver):  # type: ignore[misc]  # Neutron is not installed here
    """Reconciles all routers on each change, on failover, and every few seconds.

    The base class provides the RPC endpoints, `routers` and the timer that calls `report_status`.
    """

    def __init__(self, service: Any, host: str) -> None:
        self._services: list[Json] = []
        self._rules: dict[str, object] = {}
        self._reported: dict[str, Json] = {}
        self._resync = 0.0
        HOME.mkdir(mode=0o700, exist_ok=True)
        super().__init__(service, host)

    def create_process(self, *_: object) -> None:
        """Unused: `Charon` takes the place of the base class's processes."""

    def create_router(self, router: Any) -> None:
        # On failover, the agent calls `enable` or `disable` of a router's process.
        self.routers[router.router_id], self.processes[router.router_id] = router, self
        self._rules.pop(router.router_id, None)
        self._resync = 0.0

    @lockutils.synchronized("bob-ipsec")  # type: ignore[untyped-decorator]
    def destroy_router(self, router: str) -> None:
        for each in (self.routers, self.processes, self._rules):
            each.pop(router, None)
        if (HOME / router).exists():
            Charon(router).stop()

    def vpnservice_updated(self, context: Any, **_: object) -> None:
        self._resync = 0.0
        self.enable()

    def sync(self, context: Any, routers: object) -> None:
        """Leave a router's update to the timer, so that a restart asks Neutron once for all."""

    def enable(self) -> None:
        self.report_status(self.context)

    disable = enable

    def report_status(self, context: Any) -> None:
        """Reconcile, and tell Neutron what has changed. A failover does not wait for Neutron."""
        try:
            reports = self._reconcile()
            if self.routers and time.monotonic() >= self._resync:
                self._fetch(context)
                reports = self._reconcile()
            if changed := [each for each in reports if self._reported.get(each["id"]) != each]:
                self.agent_rpc.update_status(context, changed)
            self._reported = {each["id"]: each for each in reports}
        except Exception:  # it would end the timer
            self._resync = 0.0
            LOG.exception("cannot update the IPsec connections")

    @lockutils.synchronized("bob-ipsec-fetch")  # type: ignore[untyped-decorator]
    def _fetch(self, context: Any) -> None:
        self._resync, known = time.monotonic() + RESYNC_SECONDS, list(self.routers)
        self._services = self.agent_rpc.get_vpn_services_on_host(context, self.host)
        self._rules, self._reported = dict.fromkeys(known, ()) | self._rules, {}

    @lockutils.synchronized("bob-ipsec")  # type: ignore[untyped-decorator]
    def _reconcile(self) -> list[Json]:
        """Act on the routers whose connections have been fetched, and return the active ones'."""
        reports: list[Json] = []
        for ident in self.routers.keys() & self._rules.keys():
            router, up = self.routers[ident], set[str]()
            services = [each for each in self._services if each["router_id"] == ident]
            enabled = (each for each in services if each["admin_state_up"])
            links = [e for s in enabled for e in s["ipsec_site_connections"] if e["admin_state_up"]]
            is_active = not router.router["ha"] or router.ha_state == "primary"
            try:
                subnets = tuple((each["local_cidrs"], each["peer_cidrs"]) for each in links)
                if self._rules[ident] != subnets:
                    exempt_from_nat(router, links)
                    self._rules[ident] = subnets
                if links and is_active:
                    up = Charon(ident).reconcile(links)
                elif (HOME / ident).exists():
                    Charon(ident).stop()
            except Exception:  # one project's router must not block the others
                LOG.exception("cannot run IPsec on the router %s", ident)
            reports += (_report(each, up) for each in services if is_active)
        return reports


def _report(service: Json, up: set[str]) -> Json:
    def status(works: object) -> dict[str, object]:
        return {"status": ACTIVE if works else DOWN, "updated_pending_status": True}

    links = {each["id"]: status(each["id"] in up) for each in service["ipsec_site_connections"]}
    runs = status(links and service["admin_state_up"])
    return {"id": service["id"], **runs, "ipsec_site_connections": links}
