"""Builds a failed host's alert: the evidence, its VMs and the remaining capacity. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from bob.alerts.facts import Facts
from bob.alerts.findings import COMPUTE_HA, sentence
from bob.alerts.model import CRITICAL, Cause, Incident, Vm
from bob.durations import rounded
from computeha.model import UNNAMED, UNSEEN, Phase, Record, Stage, ending
from healthcheck.doctor.causes import CLUSTER
from healthcheck.findings import Level

CONFIRM_SECONDS = 2.0
EVACUATION_SECONDS = 120.0  # the message waits this long for the VMs to restart
LISTED_VMS = 50
ACTING = (Stage.MIGRATING, Stage.FENCING, Stage.EVACUATING, Stage.FENCED)


def failed(facts: Facts) -> frozenset[str]:
    """Return the hosts that are down, or that compute HA has taken out of service."""
    acted = {host for host, record in facts.ha.records.items() if record.stage in ACTING}
    return frozenset((facts.down | acted) & facts.zones.keys()) - facts.planned


def is_returning(host: str, facts: Facts) -> bool:
    """Whether the host is being unfenced: it is up, but takes no VMs yet."""
    record = facts.ha.records.get(host)
    return record is not None and record.stage is Stage.UNFENCING and host in facts.zones


def track(known: Mapping[str, Incident], facts: Facts) -> dict[str, Incident]:
    """Open an incident for each newly failed host, and update all with compute HA's progress."""
    lost, leases = failed(facts), facts.ha.leases
    running = {
        vm: host
        for host, lease in leases.items()
        if host not in lost and lease.phase is Phase.OPEN
        for vm in lease.vms
    }
    incidents = {}
    for host in sorted(lost | known.keys()):
        record = facts.ha.records.get(host, Record(host))
        acting = record.stage in ACTING
        incident = known.get(host) or Incident(min(record.at, facts.now) if acting else facts.now)
        vms = dict.fromkeys(_vms_of(host, facts) if host in lost else (), Vm()) | dict(incident.vms)
        for key, vm in vms.items():
            vms[key] = vm = replace(vm, name=facts.ha.names.get(key, vm.name)[:64])
            if key in running and not vm.host:
                vms[key] = replace(vm, host=running[key], back=facts.now)
        incidents[host] = replace(
            incident,
            vms=vms,
            proof=record.proof if acting and record.proof else incident.proof,
            live=record.stage is Stage.MIGRATING
            or (incident.live and all(vm.host for vm in vms.values())),
        )
    return incidents


def _vms_of(host: str, facts: Facts) -> set[str]:
    """Return the id suffixes of the host's VMs.

    The evacuation record is read too, because a self-fenced host no longer lists VMs in its lease.
    """
    lease, progress = facts.ha.leases.get(host), facts.ha.progress.get(host)
    found = set(lease.vms if lease else ())
    if progress and progress.is_for(facts.ha.records.get(host, Record(host))):
        found.update(map(ending, progress.restart))
    return found - {UNNAMED, UNSEEN}


def groups(facts: Facts, known: Collection[str]) -> dict[str, list[str]]:
    """Group the failed hosts by alert id. A failed zone is one alert until it fully recovers."""
    lost, found = failed(facts), defaultdict(list)
    for host in sorted(lost):
        zone = facts.zones[host]
        members = {name for name, its in facts.zones.items() if its == zone}
        whole = (len(members) > 1 and members <= lost) or f"zone/{zone}" in known
        own = f"{host}/host"
        found[f"zone/{zone}" if whole and own not in known else own].append(host)
    return found


def cause(
    name: str, hosts: Sequence[str], incidents: Mapping[str, Incident], facts: Facts
) -> Cause:
    """Build the cause for one group of failed hosts from `groups`."""
    first, details, moving = hosts[0], list[str](), False
    for host in hosts:
        record, incident = facts.ha.records.get(host, Record(host)), incidents[host]
        if host in facts.down:
            details.append(f"Proof: {host} responds on no network ({', '.join(facts.networks)}).")
        if record.stage in ACTING or record.held:
            said = "; ".join(filter(None, (record.reason, record.held)))
            details.append(f"Compute HA: {host} is {record.stage}: {said}")
        details += outcome(host, incident)
        moving |= any(not vm.host for vm in incident.vms.values())
        moving |= host not in facts.down and record.stage is not Stage.FENCED
    title = f"{', '.join(hosts)} {'is' if len(hosts) == 1 else 'are'} "
    if facts.down.issuperset(hosts):
        title += "down"
        cure = f"check its power and cabling. If it is gone for good: bob remove-node {first}"
    else:
        title += "out of service"
        cure = "fix what bob doctor and bob ha status report."
    if name.startswith("zone/"):
        title = f"zone {facts.zones[first]}: {title}"
    head = (f"Other hosts: {facts.spare or 'unknown'}", f"What to do: {cure}")
    outages = (
        f"Also: {sentence(line)}"
        for line in facts.diagnosis.lines
        if line.finding.level is Level.CRITICAL
        and line.place == CLUSTER
        and line.finding.subject != COMPUTE_HA
    )
    delay = EVACUATION_SECONDS if moving else CONFIRM_SECONDS
    members = {host: host for host in hosts}
    return Cause(name, CRITICAL, title, (*head, *outages, *details), delay, members=members)


def outcome(host: str, incident: Incident) -> Iterator[str]:
    """Yield message lines on the fencing, each VM's downtime and the robot's actions."""
    if incident.proof:
        yield f"Fencing: {incident.proof}"
    vms = sorted(incident.vms.items(), key=lambda item: (bool(item[1].host), item[1].name))
    running = sum(bool(vm.host) for _, vm in vms)
    yield f"VMs of {host}: {f'{running} of {len(vms)} recovered' if vms else 'none known'}"
    for key, vm in vms[:LISTED_VMS]:
        if not vm.host:
            fate = "not recovered yet; see bob ha status"
        elif incident.live:
            fate = f"running on {vm.host}, without a restart"
        else:
            fate = f"running on {vm.host}, down for about {rounded(vm.back - incident.since)}"
        yield f"  {vm.name or f'id ending in {key}'}: {fate}"
    if len(vms) > LISTED_VMS:
        yield f"  and {len(vms) - LISTED_VMS} more"
    yield from (f"Robot: {action}" for action in incident.actions)
