"""Runs the checks in order. A check that cannot run fails without stopping the others."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from bob.alerts import targets
from bob.backups import records
from bob.clients.ssh import Fleet
from bob.cloud import networks, room
from bob.errors import BobError, Unfinished, UsageError
from bob.keys import HA_REPORT_KEY
from bob.machine.caching import Say
from bob.monitoring import documents
from bob.state import bmc_accounts
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.view import SERVER
from bob.verify import decide, guest, sense
from bob.verify.model import Check, Result, Status
from bob.vms.session import Session
from inventory import Cluster
from inventory.names import COMPUTE

WITH_VM = (Check.VM, Check.DISK, Check.MIGRATION, Check.RESTORE)


def _attempted(
    check: Check, subject: str, work: Callable[[], Iterable[Result]]
) -> Iterator[Result]:
    try:
        yield from work()
    except Unfinished:  # Ctrl-C
        raise
    except BobError as error:
        yield Result(check, subject, Status.FAIL, error.message, error.cure)


@dataclass
class Verification:
    """One run of `bob verify`. `names` are the hosts to check; `connect` logs in to the cloud."""

    context: Context
    cluster: Cluster
    fleet: Fleet
    names: Sequence[str]
    checks: Collection[Check]
    connect: Callable[[], AbstractContextManager[Session]]
    follow: guest.Follow
    say: Say

    def results(self) -> Generator[Result, None, None]:
        """Yield each result as soon as it is known."""
        self.say("probing the hosts")
        hosts, errors = self._probed
        for name, error in errors.items():
            yield Result(Check.NETWORK, name, Status.FAIL, error.message, error.cure)
        steps: dict[Check, Callable[[], Iterable[Result]]] = {
            Check.KVM: lambda: decide.kvm(self._compute, sandbox=self._sandbox),
            Check.CLOCK: lambda: decide.clocks(hosts),
            Check.DISK: lambda: decide.system_disks(hosts),
            Check.NETWORK: self._networks,
            Check.WATCHDOG: self._watchdogs,
            Check.BMC: self._bmcs,
            Check.ALERT: self._alerts,
        }
        for check, step in steps.items():
            if hosts and check in self.checks:
                self.say(f"checking: {check}")
                yield from _attempted(check, "", step)
        if any(check in self.checks for check in WITH_VM):
            yield from _attempted(Check.VM, "", self._with_vm)

    @cached_property
    def _probed(self) -> tuple[sense.Answers, dict[str, BobError]]:
        return sense.hosts(self.fleet, self.names)

    @cached_property
    def _compute(self) -> dict[str, Any]:
        found = networks.compute_hosts(self.context.consul())
        return {each["name"]: each for each in found if each["name"] in self.names}

    @property
    def _sandbox(self) -> bool:
        return any(each["sandbox"] for each in self._probed[0].values())

    def _networks(self) -> Iterable[Result]:
        if len(names := list(self._probed[0])) < 2:
            return [Result(Check.NETWORK, "", Status.SKIP, "it needs two hosts")]
        vlans = {}
        if self._compute:
            with self.connect() as session:
                for each in networks.listed(session.cloud):
                    tag = f" (VLAN {each.vlan})" if each.vlan else ""
                    vlans[f"VMs on {' '.join(each.name.split())[:40]}{tag}"] = each.vlan or 0
        return decide.networks(
            sense.networks(self.fleet, self.cluster, names, vlans, self._compute)
        )

    def _watchdogs(self) -> Iterable[Result]:
        names = [name for name in self.names if COMPUTE in self.cluster.node(name).roles]
        reported = documents.read(self.context.consul(), HA_REPORT_KEY).get("hosts", {})
        ha = self.cluster.compute_ha
        return decide.watchdogs(names, reported, ha.watchdog if ha else "")

    def _bmcs(self) -> Iterable[Result]:
        (hosts, errors), known = self._probed, bmc_accounts.known(self.context.management())
        accounts = {name: each for name, each in known.items() if name in hosts}
        specs = ClusterRecords(self.context.consul()).nodes()
        servers = [name for name in specs if specs[name].role == SERVER and name not in errors]
        return decide.bmcs(hosts, sense.bmcs(self.fleet, servers if accounts else (), accounts))

    def _alerts(self) -> Iterator[Result]:
        try:
            errors = targets.probe(self.context.management(), "test")
        except UsageError as none:
            yield Result(Check.ALERT, "", Status.SKIP, none.message, none.cure)
            return
        for name, error in errors.items():
            fix = "check its URL, and that the servers reach it" if error else ""
            status = Status.FAIL if error else Status.PASS
            yield Result(Check.ALERT, name, status, error or "a test message was delivered", fix)

    def _with_vm(self) -> Iterator[Result]:
        if not self._compute:
            yield Result(Check.VM, "", Status.SKIP, "there is no cloud", "bob deploy cloud")
            return
        with self.connect() as session:
            candidates = [*session.networks([])[0], *networks.listed(session.cloud)]
            if not (network := next((each for each in candidates if not each.site_dhcp), None)):
                detail = "it needs a network with an address range"
                yield Result(Check.VM, "", Status.SKIP, detail, "bob network add --range")
                return
            rooms = room.look(session.cloud)
            hosts = [each.host for each in rooms if each.host in self.names and not each.closed]
            with guest.launched(session, self.context, network, len(hosts), self.follow) as vm:
                yield Result(Check.VM, network.name, Status.PASS, "booted, and reached by SSH")
                yield from self._use(vm, hosts)

    def _use(self, vm: guest.Guest, hosts: Sequence[str]) -> Iterator[Result]:
        def disk() -> Iterator[Result]:
            yield decide.vm_disk(guest.write_seconds(vm), sandbox=self._sandbox)

        def migrations() -> Iterable[Result]:
            alone = Result(Check.MIGRATION, "", Status.SKIP, "it needs two hosts that take VMs")
            return guest.migrations(vm, hosts) if {*hosts} - {vm.machine.host} else [alone]

        steps: dict[Check, Callable[[], Iterable[Result]]] = {
            Check.DISK: disk,
            Check.MIGRATION: migrations,
            Check.RESTORE: lambda: self._restore(vm),
        }
        for check, step in steps.items():
            if check in self.checks:
                yield from _attempted(check, "", step)

    def _restore(self, vm: guest.Guest) -> Iterator[Result]:
        known = records.read_all(self.context.consul())
        # The backup has to be deleted afterwards.
        usable = [
            name for name, each in known.items() if each.takes_backups and not each.append_only
        ]
        if not usable:
            detail = "no backup target allows deleting" if known else "there is no backup target"
            fix = "bob backups drill" if known else "bob backups target add"
            yield Result(Check.RESTORE, "", Status.SKIP, detail, fix)
            return
        guest.restore(vm, self.context, usable[0], self.follow)
        yield Result(Check.RESTORE, usable[0], Status.PASS, "backed up, restored and read back")
