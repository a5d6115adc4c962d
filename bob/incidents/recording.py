"""The leader's loop that records host failures. An idle iteration costs two small reads."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping

from bob.clients.consul import Consul, MemberStatus, failed_everywhere
from bob.daemon import codec
from bob.incidents import record
from bob.keys import ACTIVE, HA_HOSTS, INCIDENTS
from bob.operations.record import ConsulStore, new_id
from bob.state.cluster_records import ClusterRecords, Commit
from bob.state.view import MEMBER
from inventory import NetworkName

CALM_SECONDS, URGENT_SECONDS = 2.0, 1.0
MEMBERS_PER_SECOND = 50  # a larger cluster's member list is read less often
EVACUATION_SECONDS, RECHECK_SECONDS = 900.0, 30.0
KEPT = 200


class Recorder:
    """Records host failures while this server is the leader.

    Every server tracks when gossip lost a host, because the failed host may have been the leader.
    """

    def __init__(
        self, networks: Mapping[NetworkName, Consul], leads: Callable[[], bool], commit: Commit
    ) -> None:
        self._networks = networks
        self._consul = networks[NetworkName.MGMT]
        self._records = ClusterRecords(self._consul, commit)
        self._leads = leads
        self._noticed: dict[str, float] = {}
        self._seen: object = None
        self._due = 0.0

    def step(self) -> float:
        """Run one iteration, and return the seconds until the next. Raises `BobError`."""
        members, now, down = self._consul.agent.members(), time.time(), frozenset[str]()
        failed = [each.name for each in members if each.status is MemberStatus.FAILED]
        self._noticed = {host: self._noticed.get(host, now) for host in failed}
        pause = max(CALM_SECONDS, len(members) / MEMBERS_PER_SECOND)
        if not self._leads():
            self._seen = None
            return pause
        if failed:
            down = failed_everywhere(each.agent.members() for each in self._networks.values())
        seen = down, self._consul.kv.list(HA_HOSTS)
        if seen != self._seen or time.monotonic() >= self._due:
            wait = self._record(down)
            self._seen, self._due = seen, time.monotonic() + wait
            pause = min(pause, wait)
        return pause

    def _record(self, down: frozenset[str]) -> float:
        """Update the records. Return the seconds until a recheck is due even without changes."""
        from bob.alerts.facts import Facts
        from bob.alerts.sense import compute_ha
        from bob.incidents.decide import advance
        from healthcheck.doctor.decide import Diagnosis

        stored, specs = record.read_all(self._consul), self._records.nodes()
        ids = {each.host: ident for ident, each in stored.items() if not each.ended}
        shutdown = self._consul.kv.get(f"{ACTIVE}power")
        facts = Facts(
            time.time(),
            Diagnosis("", (), {}),
            {name: spec.zone for name, spec in specs.items()},
            [each.value for each in self._networks],
            down,
            ha=compute_ha(self._consul),
            planned=frozenset(n for n, spec in specs.items() if shutdown or spec.state != MEMBER),
        )
        operations = ConsulStore(self._consul).unfinished()
        rehearsed = {each.target for each in operations if each.kind == "rehearse"}
        known = {host: stored[ident] for host, ident in ids.items()}
        found = advance(known, facts, self._noticed, rehearsed)
        for host, failure in found.items():
            if failure != known.get(host):
                self._records.put(INCIDENTS + (ids.get(host) or new_id()), codec.dump(failure))
        for old in [ident for ident, each in stored.items() if each.ended][:-KEPT]:
            self._records.put(INCIDENTS + old, None)
        lasting = [each.incident for each in found.values() if not each.ended]
        recent = (each for each in lasting if facts.now - each.since < EVACUATION_SECONDS)
        if any(not vm.host for each in recent for vm in each.vms.values()):
            return URGENT_SECONDS
        return RECHECK_SECONDS if lasting or down else float("inf")
