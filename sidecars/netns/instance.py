"""Keeps one namespace, its program and its keepalived as assigned."""

from __future__ import annotations

import time
from dataclasses import replace

from sidecars.netns.haproxy import HaProxy
from sidecars.netns.kubernetes import Kubernetes
from sidecars.netns.namespace import Namespace
from sidecars.netns.nfs import Nfs
from sidecars.netns.program import Program, Rejected, Resign
from sidecars.netns.records import BALANCER, KUBERNETES, NFS, WIREGUARD, Assignment, State
from sidecars.netns.units import Limits, slice_of
from sidecars.netns.vrrp import Vrrp
from sidecars.netns.wireguard import WireGuard
from sidecars.runtime.log import LOG

PROGRAMS: dict[str, type[Program]] = {
    BALANCER: HaProxy,
    WIREGUARD: WireGuard,
    NFS: Nfs,
    KUBERNETES: Kubernetes,
}
HUNG_SECONDS, RETRY_SECONDS = 10.0, 3.0
UNWIRED = "Neutron's agent has not connected its port: journalctl -u bob-vm-switch"


class Instance:
    """One replica on this host. It adopts what a previous daemon has started."""

    def __init__(self, namespace: Namespace, limits: Limits) -> None:
        self.namespace, self._limits, self._vrrp = namespace, limits, Vrrp(namespace)
        self.program: Program | None = None
        self.state = State()
        self.started = time.monotonic()
        self._plumbed: object = None
        self._applied = ""
        self._silent: float | None = None
        self._retry = 0.0

    def replug(self) -> None:
        """Have the next cycle repair the port."""
        self._plumbed = None

    def cycle(self, wanted: Assignment) -> None:
        """Reconcile, and update `state`."""
        if time.monotonic() < self._retry:
            return
        try:
            self._reconcile(wanted)
        except OSError as error:
            if isinstance(error, Resign):
                self._vrrp.unit.stop()
            if str(error) != self.state.error:
                LOG.warning("%s: %s", self.namespace.name, error)
            self._applied, self._retry = "", time.monotonic() + RETRY_SECONDS
            role = self._vrrp.role(wanted.group.vip)
            self.state = replace(self.state, role=role, error=str(error))

    def _reconcile(self, wanted: Assignment) -> None:
        group, program = wanted.group, self._plumb(wanted)
        if group.vip:
            self._vrrp.configure(wanted)
        if self._silent and time.monotonic() - self._silent > HUNG_SECONDS and program.unit:
            LOG.warning("%s hangs; restarting it", program.unit.name)
            program.unit.stop()
            self._silent = None
        self._silent = self._silent or time.monotonic()
        if self._applied != group.version or (program.unit and not program.unit.running):
            try:
                program.apply(wanted)
                self.state = State(version=group.version)
            except Rejected as error:
                self.state = replace(self.state, rejected=group.version, error=str(error))
                if program.unit and not program.unit.running:
                    raise OSError(str(error)) from None
            self._applied = group.version
        health, self._silent = program.check(), None
        problem = self.state.error if self.state.rejected else ""
        # Before it can hear its peer, keepalived would claim the VIP.
        if group.vip and not self._vrrp.unit.running:
            if self.namespace.is_wired():
                self._vrrp.start(group.vip, program.unit)
            else:
                problem = problem or UNWIRED
        role = self._vrrp.role(group.vip)
        health = health | program.follow(wanted, role)
        self.state = replace(
            self.state, role=role, health=health, error=problem, report=program.report()
        )

    def _plumb(self, wanted: Assignment) -> Program:
        if wanted.group.kind not in PROGRAMS:
            raise OSError("the service netns is outdated: bob deploy netns")
        if not self.namespace.exists:
            LOG.info("creating %s for %r", self.namespace.name, wanted.group.title)
            self.namespace.create()
            self.program, self._plumbed, self._applied = None, None, ""
            self.started = time.monotonic()
        if self.program is None:
            limited = slice_of(wanted.group.project, self._limits)
            self.program = PROGRAMS[wanted.group.kind](self.namespace, limited, self._limits)
        settings = wanted.subnet, wanted.protected
        if self._plumbed != settings or not self.namespace.has_link:
            self.namespace.configure(wanted, self.program.forwarding(wanted))
            self._plumbed, self._applied = settings, ""
        return self.program
