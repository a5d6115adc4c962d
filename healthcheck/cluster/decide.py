"""Turns cluster facts into findings. Pure: no I/O, no clock.

Servers and nodes come first, then services. Nomad jobs are judged by their healthy instance count,
and other services by their Consul checks.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from bob.clients.api import majority
from bob.clients.consul import Check, MemberStatus
from bob.clients.nomad import Allocation, JobState, Node
from bob.clients.nomad.state import SERVICE, SYSTEM
from bob.keys import HA_EVENT
from bob.state.status.snapshot import ROLE_TAG, allocation_of, healthy_allocations, lost_nodes
from healthcheck.cluster.facts import Ceph, ClusterFacts, Complaint, ConsulFacts, NomadFacts
from healthcheck.findings import Finding, Level, ok
from healthcheck.records import CLUSTERCHECK, NODECHECK, silent

SAYS_WHY_TAG = "says-why"  # the check's output is two lines: the problem and the fix
SERVER, MEMBER, MAINTENANCE = "server", "member", "maintenance"
MGMT = "mgmt"
REPLICA = re.compile(r"k8s-[0-9a-f]{16}-[0-9]+")  # the robot judges these jobs, by cluster
OWN = frozenset({"bob", NODECHECK, CLUSTERCHECK})  # reported separately
INSTANCES = "services"  # the host component named in `Finding.about`
# Where to find more detail than a check's output, by service name prefix.
TELLS = {
    "ceph": "For details: bob storage status",
    "computeha": "For details: bob ha status",
    "firewall": "For details, on that host: journalctl -u bob-agent; nft list table inet bob",
    "mariadb": "See what it is waiting for: bob db status",
    "monitoring": "For details: bob monitoring status",
}
CEPH_LEVELS = {"HEALTH_OK": Level.OK, "HEALTH_WARN": Level.WARNING}


def decide(facts: ClusterFacts) -> tuple[Finding, ...]:
    """Return all findings about the cluster, broadest scope first."""
    return (*_judge_nodes(facts), *_judge_services(facts), *_blind(facts))


def _blind(facts: ClusterFacts) -> Iterator[Finding]:
    """Warn about each probe without a result, since unchecked does not mean healthy."""
    cure = "See journalctl -u healthcheck on the node that holds this check."
    for probe, why in facts.missing.items():
        yield Finding(Level.WARNING, probe, f"cannot be checked: {why}", cure)


def _judge_nodes(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield findings on the servers, the networks, Nomad's nodes and the node checks."""
    if facts.consul is not None:
        yield from _quorum("Consul", facts.consul.leader, facts.consul.voters, facts)
        if not facts.consul.robot:
            yield Finding(
                Level.WARNING,
                "robot",
                "no leader: nothing is repaired, and operations are stalled",
                "On the servers: systemctl status bob-agent",
            )
    if facts.nomad is not None:
        yield from _quorum("Nomad", facts.nomad.leader, facts.nomad.voters, facts)
    if facts.consul is not None:
        yield from _presence(facts, facts.consul)
        if facts.nomad is not None:
            yield from _ready(facts.consul, facts.nomad)
        yield from _nodechecks(facts, facts.consul)


def _quorum(
    part: str, leader: str, voters: frozenset[str], facts: ClusterFacts
) -> Iterator[Finding]:
    subject = f"{part} servers"
    if not leader:
        yield Finding(
            Level.CRITICAL,
            subject,
            "no leader: nothing can be changed",
            "Bring the servers back (bob status); if they are lost for good: bob recover-quorum",
        )
        return
    here = voters & _alive(facts, MGMT) if facts.pools is not None else voters
    lost = ", ".join(sorted(voters - here))
    if lost:
        spare = len(here) - majority(len(voters))
        more = ("one more failure stops the cluster", f"{spare} more may fail")[spare > 0]
        if spare < 0:
            more = "the quorum is lost"
        yield Finding(
            Level.CRITICAL if spare < 0 else Level.WARNING,
            subject,
            f"{lost} is down; {more}",
            "Bring it back; otherwise the robot promotes another node (bob status).",
            _parts(voters - here, MGMT),
        )
        return
    desired = _servers(facts)
    if missing := sorted(desired - voters):
        yield Finding(
            Level.WARNING,
            subject,
            f"{', '.join(missing)} is not a voter",
            f"bob op ls; on that node: journalctl -u {part.lower()}{'-mgmt' * (part == 'Consul')}",
            _parts(missing, MGMT if part == "Consul" else "nomad"),
        )
    else:
        yield ok(subject, f"{len(voters)} of {len(voters)} are online")


def _presence(facts: ClusterFacts, consul: ConsulFacts) -> Iterator[Finding]:
    wanted = {name for name, spec in consul.specs.items() if spec.state in (MEMBER, MAINTENANCE)}
    for network in facts.pools or {}:
        if missing := sorted(wanted - _alive(facts, network)):
            yield Finding(
                Level.WARNING,
                network,
                f"{', '.join(missing)} is missing",
                "Is it powered on, and is its NIC connected? bob doctor shows the node's own "
                "findings. If it is gone for good: bob remove-node",
                _parts(missing, network),
            )
        elif wanted:
            yield ok(network, f"all {len(wanted)} nodes are alive")


def _ready(consul: ConsulFacts, nomad: NomadFacts) -> Iterator[Finding]:
    ready = {node.name for node in nomad.nodes if node.ready}
    wanted = {name for name, spec in consul.specs.items() if spec.state in (MEMBER, MAINTENANCE)}
    if away := sorted(wanted - ready):
        yield Finding(
            Level.WARNING,
            "Nomad nodes",
            f"{', '.join(away)} is not ready",
            "On that node: systemctl status nomad; journalctl -u nomad",
            _parts(away, "nomad"),
        )
    elif wanted:
        yield ok("Nomad nodes", f"all {len(wanted)} are ready")
    resting = sorted(name for name, spec in consul.specs.items() if spec.state == MAINTENANCE)
    if resting:
        yield Finding(
            Level.NOTE,
            "maintenance",
            f"{', '.join(resting)}: no service is placed there",
            f"When the work is done: bob maintain {resting[0]} --off",
        )


def _nodechecks(facts: ClusterFacts, consul: ConsulFacts) -> Iterator[Finding]:
    """Yield findings for live nodes that send no health report or that report problems."""
    told = {check.node: check for check in consul.checks if check.service_name == NODECHECK}
    alive = _alive(facts, MGMT)
    members = {name for name, spec in consul.specs.items() if spec.state == MEMBER}
    quiet = sorted(
        name for name in members & alive if name not in told or silent(told[name].output)
    )
    if quiet:
        yield Finding(
            Level.WARNING,
            NODECHECK,
            f"{', '.join(quiet)} sends no health report",
            "On that node: systemctl status healthcheck",
            _parts(quiet, "healthcheck"),
        )
    for name in sorted(members & alive - set(quiet)):
        if not told[name].passing:
            level = Level.CRITICAL if told[name].status == "critical" else Level.WARNING
            yield Finding(level, NODECHECK, f"{name} reports problems", "bob doctor")


def _parts(hosts: Iterable[str], part: str) -> tuple[str, ...]:
    """Return "host/part" for each host, for `Finding.about`."""
    return tuple(f"{host}/{part}" for host in sorted(hosts))


def _alive(facts: ClusterFacts, network: str) -> frozenset[str]:
    members = (facts.pools or {}).get(network, ())
    return frozenset(m.name for m in members if m.status is MemberStatus.ALIVE)


def _servers(facts: ClusterFacts) -> frozenset[str]:
    specs = facts.consul.specs if facts.consul else {}
    return frozenset(
        name for name, spec in specs.items() if spec.role == SERVER and spec.state == MEMBER
    )


def _judge_services(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield findings on Nomad jobs, other Consul services, direct probes and Ceph."""
    if facts.nomad is not None:
        checks = facts.consul.checks if facts.consul else ()
        names = {node.id: node.name for node in facts.nomad.nodes}
        gone = lost_nodes(checks) | {node.name for node in facts.nomad.nodes if not node.ready}
        for job in sorted(facts.nomad.jobs, key=lambda job: job.name):
            if not job.stopped and job.type in (SERVICE, SYSTEM) and not REPLICA.fullmatch(job.id):
                nodes = facts.nomad.nodes
                healthy = healthy_allocations(job, nodes, checks)
                yield _job(job, healthy, _desired(job, nodes), names, gone)
    if facts.consul is not None:
        yield from _catalog(facts, facts.consul)
        yield from _roles(facts.consul)
    yield from _answers(facts)
    if facts.ceph is not None:
        yield from _ceph(facts.ceph)


def _desired(job: JobState, nodes: Iterable[Node]) -> int:
    if job.type != SYSTEM:
        return job.desired
    # Nomad decides where a system job runs, so count its allocations. Finished ones stay listed for
    # an hour, including replaced ones and those of removed nodes.
    known = {node.id for node in nodes}
    return len({(a.node_id, a.group) for a in job.allocations if a.node_id in known})


def _job(
    job: JobState,
    healthy: Collection[Allocation],
    desired: int,
    names: Mapping[str, str],
    gone: Collection[str],
) -> Finding:
    """Judge a job by its number of healthy allocations.

    `names` maps Nomad node ids to names. `gone` lists the hosts that are down or not ready.
    """
    subject, count = f"service {job.name}", f"{len(healthy)} of {desired} healthy"
    if len(healthy) >= desired:
        return ok(subject, count)
    level = Level.WARNING if healthy else Level.CRITICAL
    cure = (
        f"nomad job status {job.id} shows what blocks the others, and bob op ls what the robot is "
        "doing."
    )
    ill = {names.get(a.node_id, "") for a in job.allocations if a not in healthy}
    # The robot purges a lost host from Nomad. Blame that host, not the replacements that are still
    # starting elsewhere.
    forgotten = set(gone) - set(names.values()) if "" in ill else set()
    lost = (ill & set(gone)) | forgotten
    return Finding(level, subject, count, cure, _parts(lost or ill - {""}, INSTANCES))


def _catalog(facts: ClusterFacts, consul: ConsulFacts) -> Iterator[Finding]:
    """Yield findings for Consul services that have checks and are not Nomad jobs."""
    dead = lost_nodes(consul.checks)
    found: dict[str, dict[tuple[str, str], list[Check]]] = defaultdict(lambda: defaultdict(list))
    for check in consul.checks:
        name = check.service_name
        known = facts.nomad and allocation_of(check)
        if (
            name
            and check.began
            and name not in OWN
            and not known
            and ROLE_TAG not in check.service_tags
        ):
            found[name][check.node, check.service_id].append(check)
    for name, instances in sorted(found.items()):
        good = sum(
            node not in dead and all(check.passing for check in checks)
            for (node, _), checks in instances.items()
        )
        subject = f"service {name}"
        if good == len(instances):
            yield ok(subject, f"{good} of {good} passing")
            continue
        nodes = sorted(
            {
                n
                for (n, _), each in instances.items()
                if n in dead or not all(c.passing for c in each)
            }
        )
        told = _leader_report(each for checks in instances.values() for each in checks)
        where = told if told and len(nodes) == 1 and not dead else f"not on {', '.join(nodes)}"
        yield Finding(
            Level.WARNING if good else Level.CRITICAL,
            subject,
            f"{good} of {len(instances)} passing; {where}",
            TELLS.get(name.partition("-")[0])
            or f"See the check's output in the Consul UI, service {name}.",
            _parts(nodes, INSTANCES),
        )


def _leader_report(checks: Iterable[Check]) -> str:
    """Return why compute HA's check fails. Its leader fails it for a fault on any host."""
    for check in checks:
        if check.service_name == HA_EVENT and not check.passing:
            rows = [line for line in check.output.splitlines() if line.strip()]
            return f"{check.node} reports: {rows[0]}" if rows else ""
    return ""


def _roles(consul: ConsulFacts) -> Iterator[Finding]:
    """Check that each role, such as master, is held by an instance.

    Without a master nothing can be written, although every instance looks healthy.
    """
    dead = lost_nodes(consul.checks)
    found: dict[str, list[str]] = defaultdict(list)
    said: dict[str, str] = {}
    # A former holder's expired check must not hide the report of the current one.
    for check in sorted(consul.checks, key=lambda each: not each.critical):
        if ROLE_TAG in check.service_tags:
            has_it = check.passing and check.node not in dead
            found[check.service_name] += [check.node] if has_it else []
            if SAYS_WHY_TAG in check.service_tags and check.node not in dead:
                said[check.service_name] = check.output
    for name, nodes in sorted(found.items()):
        if nodes:
            yield ok(f"service {name}", f"it is on {', '.join(sorted(nodes))}")
        elif name in said:
            what, _, cure = said[name].partition("\n")
            yield Finding(Level.WARNING, f"service {name}", what, cure)
        else:
            yield Finding(
                Level.CRITICAL,
                f"service {name}",
                "no instance has this role",
                "A failover takes seconds; if it does not happen, see: bob service logs",
            )


def _answers(facts: ClusterFacts) -> Iterator[Finding]:
    services = dict.fromkeys(answer.service for answer in facts.answers)
    for service in services:
        asked = [answer for answer in facts.answers if answer.service == service]
        bad = [answer for answer in asked if answer.error]
        if not bad:
            yield ok(service, f"{len(asked)} of {len(asked)} respond")
            continue
        yield Finding(
            Level.WARNING if len(bad) < len(asked) else Level.CRITICAL,
            service,
            "; ".join(f"{answer.node}: {answer.error}" for answer in bad),
            TELLS.get(service, f"See why: bob service logs {service}"),
            _parts({answer.node for answer in bad}, INSTANCES),
        )


def _ceph(ceph: Ceph) -> Iterator[Finding]:
    level = CEPH_LEVELS.get(ceph.status, Level.CRITICAL)
    if level is Level.OK:
        yield ok("Ceph", "is healthy")
        return
    if any(one.critical for one in ceph.complaints):  # these account for the status
        level = Level.WARNING
    for one in ceph.complaints or (Complaint(ceph.status, "ceph health detail"),):
        about = _parts([one.host], INSTANCES) if one.host else ()
        its = Level.CRITICAL if one.critical else level
        yield Finding(its, "Ceph", one.what, one.cure, about, one.code, one.members)
