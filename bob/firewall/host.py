"""Applies the policy to this host's nftables, and rolls it back if it cuts the host off."""

from __future__ import annotations

import json
import math
import socket
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Protocol

from bob import logs
from bob.errors import BobError, Permanent
from bob.firewall.policy import Policy
from bob.firewall.ruleset import (
    GUEST_TABLE,
    SHARED_UPLINK,
    TABLE,
    Local,
    guest_rules,
    guest_uplink,
    host_rules,
)
from bob.machine.programs import NoProgram, attempt
from bob.paths import write_private
from sidecars.compute import uplink, vm_nic

NFT_SECONDS = 20.0
RETRY_SECONDS = 60.0  # until a policy that was rolled back is tried again
LINGER_SECONDS = 300.0  # an instance leaves the catalog before it stops listening
NO_NFT = "nft is not installed, so no port is closed; on that host: apt-get install nftables"


class Probes(Protocol):
    """Connectivity checks that must still pass after a policy change."""

    def peers(self, admitted: Callable[[str], bool]) -> bool:
        """Whether any live member with an `admitted` address responds."""

    def ssh(self, port: int) -> bool:
        """Whether this host's SSH server responds."""


def nft(*words: str, text: str = "") -> str:
    """Run nft and return its output. Raises `BobError`."""
    try:
        ended = attempt("/usr/sbin/nft", *words, text=text, seconds=NFT_SECONDS)
    except NoProgram:
        raise Permanent(NO_NFT) from None
    if ended.code:
        raise Permanent(f"nft failed: {ended.errors.strip()[:300]}")
    return ended.output


class HostFirewall:
    """This host's firewall. Thread-safe. `file` keeps the last working state for the next boot."""

    def __init__(self, node: str, file: Path, probes: Probes, now: Callable[[], float]) -> None:
        self._file = file
        self._probes = probes
        self._now = now
        self._lock = threading.RLock()
        self._policy: Policy | None = None
        self._wanted: Policy | None = None
        self._local = Local(node)
        self._until: dict[int, float] = {}  # until when each instance port stays closed
        self._loaded: dict[str, object] = {}
        self._retry_at = 0.0
        self._rolled_back = self._failure = self._nic_conflict = ""
        with suppress(OSError, ValueError, KeyError, TypeError):
            kept = json.loads(file.read_bytes())
            self._policy = self._wanted = Policy.parse(kept["policy"])
            self._until = dict.fromkeys(map(int, kept["ports"]), math.inf)

    @property
    def fault(self) -> str:
        """The reason why the policy is not fully enforced, or "" if it is."""
        return self._failure or self._rolled_back or self._nic_conflict

    def follow(self, policy: Policy) -> None:
        """Switch to this policy."""
        with self._lock:
            if policy != self._wanted:
                self._wanted, self._retry_at = policy, 0.0
            self._reconcile()

    def close(self, ports: Collection[int], reused: Collection[int] = ()) -> None:
        """Close the ports of this host's instances. `reused` ones belong to open services now."""
        with self._lock:
            end = self._now() + LINGER_SECONDS
            gone = {port: min(at, end) for port, at in self._until.items() if port not in reused}
            self._until = gone | dict.fromkeys(ports, math.inf)
            self._reconcile()

    def isolate(self, *, isolated: bool) -> None:
        """Record whether the host has lost contact with Consul. See `Local.isolated`."""
        with self._lock:
            self._local = replace(self._local, isolated=isolated)
            self._reconcile()

    def repair(self) -> None:
        """Reload the tables if they were flushed externally."""
        with self._lock:
            if self._policy and self._policy.enabled:
                with suppress(BobError):  # the load reports the error
                    present = nft("list", "tables").splitlines()
                    self._loaded = {
                        table: state
                        for table, state in self._loaded.items()
                        if f"table {table}" in present or state is None
                    }
            self._reconcile()

    def _reconcile(self) -> None:
        now = self._now()
        self._until = {port: end for port, end in self._until.items() if end > now}
        self._local = replace(self._local, ports=frozenset(self._until))
        try:
            if self._wanted == self._policy:
                self._rolled_back = ""
            elif self._wanted and now >= self._retry_at:
                self._retry_at = now + RETRY_SECONDS
                self._try(self._wanted)
            if self._policy:
                self._load(self._policy)
                self._load_for_guests(self._policy)
                self._keep(self._policy)
            self._failure = ""
        except (BobError, OSError) as error:
            self._failure = str(error)

    def _try(self, policy: Policy) -> None:
        had_peers, had_ssh = self._probes.peers(lambda _: True), self._probes.ssh(policy.ssh_port)
        self._rolled_back = ""
        try:
            self._load(policy)
        except BobError as error:
            self._rolled_back = str(error)
            return
        with suppress(BobError, OSError):  # reported by `_reconcile`
            self._load_for_guests(policy)
        lost = ""
        if had_peers and not self._probes.peers(policy.admits):
            lost = "all its peers"
        elif had_ssh and not self._probes.ssh(policy.ssh_port):
            lost = "SSH"
        if not lost:
            self._policy = policy
            return
        self._load(self._policy)
        self._load_for_guests(self._policy)
        self._rolled_back = (
            f"new firewall rules were rolled back: this node lost {lost}; "
            "compare the nodes' addresses with the inventory: bob plan"
        )
        logs.get().error("firewall rolled back", lost=lost)

    def _load(self, policy: Policy | None) -> None:
        text = host_rules(policy, self._local)
        if self._loaded.get(TABLE) != text:
            nft("-f", "-", text=text)
            self._loaded[TABLE] = text

    def _guest_nic(self, policy: Policy) -> str:
        """Choose the NIC for the guest filter, which would also drop the host's own traffic."""
        nic, conflict = guest_uplink(policy, self._local.node), ""
        if nic != SHARED_UPLINK:
            conflict = vm_nic.conflict_in(uplink.links(), nic, policy.addresses)
        self._nic_conflict = conflict and f"{conflict}: {vm_nic.CURE}"
        return SHARED_UPLINK if conflict else nic

    def _load_for_guests(self, policy: Policy | None) -> None:
        """Load the guest filter. The kernel drops it with its NIC, so a new NIC needs it again."""
        nic = self._guest_nic(policy) if policy else ""
        try:
            index = socket.if_nametoindex(nic)
        except OSError:
            nic, index = "", 0
        text = guest_rules(policy, nic)
        state = (text, index) if nic else None
        if GUEST_TABLE not in self._loaded or self._loaded[GUEST_TABLE] != state:
            nft("-f", "-", text=text)
            self._loaded[GUEST_TABLE] = state

    def _keep(self, policy: Policy) -> None:
        content = json.dumps({"policy": policy.dump(), "ports": sorted(self._until)}).encode()
        if not self._file.exists() or self._file.read_bytes() != content:
            write_private(self._file, content)
