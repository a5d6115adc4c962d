"""A backup run: the backups that one or more of a target's schedules require at the same time."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from functools import cached_property

from bob.backups import (
    catalog,
    cloud_state,
    decide,
    kubernetes,
    pool,
    records,
    retention,
    steps,
    subjects,
    taking,
)
from bob.backups.records import DEFAULT
from bob.backups.repositories import Repositories
from bob.backups.restic import TargetFault
from bob.backups.subjects import Subject
from bob.operations.step import OperationContext
from bob.projects.api import Api

WAIT_SECONDS = 600.0  # for another backup of the same subject
MOST_NAMED = 1000


class Run:
    """One backup run. The constructor queries the target and OpenStack.

    `covered` lists all subjects that are backed up, and `chosen` those in this run.
    """

    def __init__(
        self, context: OperationContext, target: Repositories, due: float, keys: Collection[str]
    ) -> None:
        self._context, self._target, self.due = context, target, due
        self._status, self._failures = steps.status_of(context), defaultdict[str, list[str]](list)
        self._scheduled = not context.request.params.get("manual")
        self._fault: TargetFault | None = None
        self.has_cloud = "compute" in context.view().services
        survey = subjects.survey(Api(context)) if self.has_cloud else subjects.Survey()
        kubernetes.add_to(survey, context.consul)
        self.covered = [each for each in survey.covered if not self._is_left_out(each)]
        self.chosen = [each for each in self.covered if self._key(each) in keys]
        self._listing = target.refresh(None if DEFAULT in keys else self.numbers())
        if self.has_cloud and DEFAULT in keys:
            self._note(survey)

    def numbers(self) -> list[int]:
        """List the first repository, and those with backups of the chosen subjects."""
        histories = (self._target.index.history(each.id) for each in self.chosen)
        return sorted({1, *(each.repository for history in histories for each in history)})

    def failures(self) -> dict[str, str]:
        """Summarize the failures by schedule key."""
        return {key: pool.summary(each) for key, each in self._failures.items()}

    def _key(self, subject: Subject) -> str:
        return self._status.schedule_key(subject.id, subject.project)

    @cached_property
    def _has_ceph(self) -> bool:
        return steps.has_ceph(self._context)

    def _is_left_out(self, subject: Subject) -> bool:
        """Return whether the subject's policy is off, or it is an image and there is no Ceph.

        Without Ceph, Glance keeps images in files that the leader cannot read.
        """
        if subject.kind == catalog.IMAGE and not self._has_ceph:
            return True
        policy = self._status.policies.get(self._key(subject))
        return bool(policy and not policy.period)

    def _note(self, survey: subjects.Survey) -> None:
        status, due = self._status, self._context.request.params.get("due", 0)
        newest = records.newest(self._context.consul, self._context.target)
        ours = {each.subject for each in newest if each.kind != catalog.CLOUD}
        seconds, covered = status.period if due and due != status.counted else 0, {*self.covered}
        left_out = [*survey.excluded, *(each for each in survey.covered if each not in covered)]
        records.update(
            self._context.records,
            self._context.target,
            counted=due or status.counted,
            absent=retention.absences(status.absent, ours, survey.existing, seconds),
            excluded=tuple(f"{e.kind} {e.name[:60]}" for e in left_out[:MOST_NAMED]),
        )

    def _is_done(self, subject: str) -> bool:
        done = {each.id for each in decide.done(self._target.index.history(subject), self.due)}
        return bool(done - self._listing.bad - {*self._target.first.damaged})

    def save_cluster(self) -> None:
        """Back up the cluster's state, always into the first repository."""
        idents, clock = [cloud_state.cluster_id()], self._context.clock
        for _, error in pool.through_failover(self._save_cluster, idents, 1, clock):
            if isinstance(error, TargetFault):
                raise error
            self._failures[DEFAULT].append(f"the cluster's state: {error}")

    def _save_cluster(self, ident: str) -> None:
        context = self._context
        with taking.alone(context, ident, WAIT_SECONDS), self._target.using(1, (ident,)) as store:
            if not self._is_done(ident):
                context.say("backing up the cluster's state")
                store.repository.unlock()
                saved = cloud_state.save(
                    context,
                    store,
                    self.covered,
                    scheduled=self._scheduled,
                    run=self.due,
                    repositories=self._listing.count,
                )
                self._target.add(saved)

    def save_subjects(self) -> None:
        """Back up the chosen subjects, smallest first. Raises if the whole target fails."""
        newest = records.newest(self._context.consul, self._context.target)
        sizes = {each.subject: each.stored for each in newest}
        ordered = sorted(self.chosen, key=lambda each: sizes.get(each.id, float("inf")))
        workers, clock = self._status.parallel, self._context.clock
        for subject, error in pool.through_failover(self._save, ordered, workers, clock):
            self._failures[self._key(subject)].append(f"the {subject.kind} {subject.name}: {error}")
        if self._fault:
            raise self._fault

    def _save(self, subject: Subject) -> None:
        context = self._context
        if self._fault or self._is_done(subject.id):
            return
        # All runs share an image's backup.
        expires = self._scheduled or subject.kind == catalog.IMAGE
        with taking.alone(context, subject.id, WAIT_SECONDS):
            context.say(f"backing up the {subject.kind} {subject.name}")
            try:
                take = kubernetes.take if subject.kind == catalog.K8S else taking.take
                take(context, self._target, Api(context), subject, scheduled=expires, run=self.due)
            except TargetFault:
                self._probe()
                raise

    def _probe(self) -> None:
        """Detect a target outage, which would otherwise cost a timeout per remaining subject."""
        try:
            self._target.store(1).repository.probe()
        except TargetFault as error:
            self._fault = error
