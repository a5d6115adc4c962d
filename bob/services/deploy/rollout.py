"""Orders service rollouts, and judges their progress from snapshots of Nomad and Consul."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul, ServiceInstance
from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Allocation, Deployment, Nomad, TaskEvent
from bob.clients.nomad.jobs import LOG_BYTES, STDERR, TaskPlace
from bob.errors import DeadlinePassed, Permanent
from bob.services.catalogue import Service
from bob.services.job_diff import unplaced
from bob.services.journal import read_logs
from bob.waiting import Clock, Deadline, wait_for

UNDER_WAY = frozenset({"initializing", "pending", "running", "paused", "blocked", "unblocking"})
FAILED = frozenset({"failed", "cancelled"})
SUCCESSFUL = "successful"
STOP = "stop"  # desired status of an allocation that Nomad is stopping
LOST = "lost"  # the host failed, which says nothing about the version
LAST_LINES = 2  # log lines shown for a failing task
LOOK_SECONDS, SLOW_LOOK_SECONDS = 0.2, 1.5  # initial and maximum poll interval
TEMPLATE = "Template"  # Nomad event type that lists the keys a template waits for
TELL_SECONDS = 5.0  # interval between queries for what is blocking the instances
# A crash loop must reach both limits, since a task may exit often while a dependency fails over.
CRASHES, CRASH_SECONDS = 10, 180.0


@dataclass(frozen=True)
class Turn:
    """A service's slot in a rollout: its job is registered once all of `after` are serving."""

    name: str
    after: tuple[str, ...]


def turns(
    services: Iterable[Service], new: Collection[str], same: Collection[str] = ()
) -> Iterator[Turn]:
    """Yield the rollout order, services with the fewest prerequisites first.

    `services` must be in dependency order. A `new` service cannot harm the others, so it starts as
    soon as its dependencies serve. A running service is updated on its own, so that a broken
    version is the only fault at that time. Services in `same` get no turn, and those that depend
    only on them are among the first.
    """
    services = tuple(services)
    needs = {service.name: service.depends for service in services}
    begun: list[str] = []
    alone: tuple[str, ...] = ()
    for wave in _waves([service for service in services if service.name not in same], new):
        for name in wave:
            if name in new:
                yield Turn(name, (*(each for each in needs[name] if each in needs), *alone))
            else:
                yield Turn(name, tuple(begun))
                alone = (name,)
            begun.append(name)


def _waves(services: Iterable[Service], new: Collection[str]) -> list[list[str]]:
    """Group services into waves that can start together, each after its dependencies."""
    found: list[list[str]] = []
    place: dict[str, int] = {}
    for service in services:
        after = max((place[name] for name in service.depends if name in place), default=-1)
        together = (
            number
            for number in range(after + 1, len(found))
            if service.name in new and found[number][0] in new
        )
        place[service.name] = next(together, len(found))
        if place[service.name] == len(found):
            found.append([])
        found[place[service.name]].append(service.name)
    return found


@dataclass(frozen=True)
class Snapshot:
    """A service at one moment. `version` and `count` are those of the registered job."""

    version: int
    count: int
    allocations: tuple[Allocation, ...]
    deployment: Deployment | None
    instances: tuple[ServiceInstance, ...]


@dataclass(frozen=True)
class Verdict:
    """The progress of a rollout: `passing` of `count` instances are serving.

    `failure` says why no more will come up, or is empty. `settled` means that Nomad has finished
    with this version and nothing is still stopping. `sick` lists the nodes whose new instance Nomad
    found unhealthy; it may still try others.
    """

    passing: tuple[ServiceInstance, ...]
    count: int
    settled: bool
    failure: str
    sick: tuple[str, ...] = ()

    @property
    def serving(self) -> bool:
        """Whether all instances are serving."""
        return len(self.passing) == self.count

    def __str__(self) -> str:
        return f"{len(self.passing)} of {self.count} instances passing"


def judge(now: Snapshot) -> Verdict:
    """Evaluate a rollout from a snapshot. Pure.

    An instance serves if its allocation of this version is running and its Consul checks pass.
    Consul service ids contain the allocation id, which excludes leftovers of earlier versions.

    An instance that came up late, e.g. during a Consul outage, stays unhealthy in Nomad, whose
    deployment then never finishes. Such a rollout counts as settled once all instances serve.
    """
    running = [a.id for a in now.allocations if a.running and a.version == now.version]
    passing = tuple(
        instance
        for instance in now.instances
        if instance.passing and any(allocation in instance.id for allocation in running)
    )
    failure = ""
    settled = not any(a.running and a.desired == STOP for a in now.allocations)
    if now.deployment is not None and now.deployment.version == now.version:
        verdicts = [a.healthy for a in now.allocations if a.id in running]
        late = len(passing) == now.count and None not in verdicts and False in verdicts
        settled = settled and (now.deployment.status not in UNDER_WAY or late)
        if now.deployment.status in FAILED and len(passing) < now.count:
            failure = now.deployment.description
    sick = {
        a.node_name
        for a in now.allocations
        if a.version == now.version and a.healthy is False and a.status != LOST and a.prepared
    }
    return Verdict(passing, now.count, settled, failure, tuple(sorted(sick)))


def was_up(now: Snapshot) -> bool:
    """Return whether this version rolled out successfully, even if an instance is down now."""
    made, verdict = now.deployment, judge(now)
    if made is not None and (made.version, made.status) == (now.version, SUCCESSFUL):
        return True
    return verdict.serving and verdict.settled


class CrashLoop:
    """Detects a new version whose tasks keep exiting while no instance serves."""

    def __init__(self, clock: Clock) -> None:
        self._grace = Deadline(CRASH_SECONDS, clock)
        self._seen: set[int] | None = None
        self._count = 0

    def found(self, now: Snapshot) -> bool:
        """Record a snapshot. Crashes before the first do not count, so a retry starts afresh."""
        crashes = {at for a in now.allocations if a.version == now.version for at in a.crashes}
        if self._seen is None or judge(now).passing or was_up(now):
            self._seen, self._count = set(crashes), 0
        if not self._count:
            self._grace.renew()
        new = crashes - self._seen
        self._seen |= new
        self._count += len(new)
        return bool(new) and self._count >= CRASHES and self._grace.passed()


def sense(nomad: Nomad, consul: Consul, service: str) -> Snapshot:
    """Read the state of a registered service, whose job has the same name.

    Raises `Permanent` when the job is gone.
    """
    job = nomad.jobs.get(service)
    if job is None:
        raise Permanent(f"the job {service} was removed outside Bob")
    return Snapshot(
        version=job["Version"],
        count=sum(group["Count"] for group in job["TaskGroups"]),
        allocations=nomad.state.allocations(service),
        deployment=nomad.rollouts.deployment(service),
        instances=consul.catalog.service(service),
    )


def await_serving(
    nomad: Nomad,
    consul: Consul,
    service: str,
    deadline: Deadline,
    say: Callable[[str], None],
    *,
    settled: bool,
    strict: bool = False,
) -> Verdict:
    """Wait until all instances serve and, with `settled`, Nomad's deployment has finished.

    With `strict`, an unhealthy new instance is a failure; otherwise Nomad may keep trying. The
    deadline is renewed whenever another instance comes up. Blockers such as a missing image are
    reported through `say` before the deadline. Raises `Permanent` or `DeadlinePassed` with the
    reasons.
    """
    last, obstacle, most = "", "", 0
    crash_loop = CrashLoop(deadline.clock)
    quiet = Deadline(TELL_SECONDS, deadline.clock)

    def serving() -> Verdict | None:
        nonlocal last, obstacle, quiet, most
        try:
            verdict = judge(now := sense(nomad, consul, service))
            if quiet.passed() and not verdict.serving:
                obstacle = _obstacle(nomad, service, verdict)
                quiet = Deadline(TELL_SECONDS, deadline.clock)
        except Unreachable as error:  # an election, or overloaded servers
            last = error.message
            say(f"{service}: waiting for Consul or Nomad: {last}")
            return None
        if len(verdict.passing) > most:
            most = len(verdict.passing)
            deadline.renew()
        last = str(verdict)
        say(f"{service}: {last}{obstacle if not verdict.serving else ''}")
        if strict and verdict.sick:
            where = ", ".join(verdict.sick)
            raise Permanent(
                f"{service}: the new instance on {where} is not healthy; "
                f"{last}{why_not_serving(nomad, service)}"
            )
        if crash_loop.found(now):
            raise Permanent(
                f"{service} is in a crash loop; {last}{why_not_serving(nomad, service)}",
                cure=f"See bob service logs {service}. Fix the cause, then run bob op retry. To "
                "change the service itself, run bob op abort and deploy again.",
            )
        if verdict.failure:
            raise Permanent(
                f"{service}: {verdict.failure}; {last}{why_not_serving(nomad, service)}",
                cure=f"Fix the cause, stop the job {service} in the Nomad UI (see bob ui), then "
                "deploy again.",
            )
        return verdict if verdict.serving and (verdict.settled or not settled) else None

    try:
        return wait_for(
            serving,
            what=f"{service} healthy",
            deadline=deadline,
            interval=LOOK_SECONDS,
            longest=SLOW_LOOK_SECONDS,
        )
    except DeadlinePassed as error:
        raise DeadlinePassed(
            f"{error}; {last}{why_not_serving(nomad, service)}",
            cure="Nomad keeps trying; run bob deploy again to wait for it. For its UI: bob ui.",
        ) from error


def _obstacle(nomad: Nomad, service: str, verdict: Verdict) -> str:
    """Describe a Nomad task event of one instance that is not serving yet, if there is any."""
    for event in nomad.rollouts.events(service):
        if not any(event.allocation in instance.id for instance in verdict.passing):
            if event.kind == TEMPLATE or event.message.startswith(TEMPLATE):
                logs.get().info("template", service=service, task=event.task, said=event.message)
                return f" ({event.node_name}, task {event.task}: rendering its configuration)"
            first_line = event.message.partition("\n")[0]
            return f" ({event.node_name}, task {event.task}: {first_line})"
    return ""


def why_not_serving(nomad: Nomad, service: str) -> str:
    """Collect the placement failures, task events and logs that explain a stuck rollout."""
    try:
        job = nomad.jobs.get(service)
        if job is None:
            return ""
        lines = [f"{service}: {reason}" for reason in unplaced(nomad.jobs.plan(job))]
        events = nomad.rollouts.events(service)
        said = _last_words(nomad, service, events)
        for event, words in zip(events, said, strict=True):
            lines.append(f"{event.node_name}, task {event.task}: {event.message}")
            lines += (f"  {line}" for line in words)
    except Unreachable as error:
        lines = [error.message]
    return "".join(f"\n  {line}" for line in lines)


def _last_words(nomad: Nomad, service: str, events: Iterable[TaskEvent]) -> list[list[str]]:
    """Return the last lines of each task's stderr; empty where it cannot be read."""
    places = [TaskPlace(event.allocation, event.node_name, event.task, "") for event in events]
    try:
        texts = read_logs(nomad, service, places, STDERR, LOG_BYTES).values()
    except (Unreachable, Refused):
        return [[] for _ in places]
    return [text.splitlines()[-LAST_LINES:] if isinstance(text, str) else [] for text in texts]
