"""Nomad batch jobs that work on database files, for backup and restore.

Each part of a job runs on one node. Parts authenticate to each other with a certificate issued for
that job alone, stored in a Nomad variable that no other job can read.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Allocation, Nomad
from bob.clients.nomad.jobs import STDOUT
from bob.database.state import SERVICE
from bob.errors import BobError, Conflict, LockLost, Temporary
from bob.provision.agents import DATA_ROOT
from bob.provision.certificates import LeafRequest
from bob.services.batch import COMPLETE, FAILED, LOOK_SECONDS, BatchJob
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import own
from bob.services.catalogue.scripts import script
from bob.waiting import Clock, Deadline, sleep

JOB, TASK = "work.nomad.hcl", "work"
PORT = 3309
PROGRAM = "galera_bootstrap.backup.program"
BEGIN_SECONDS = 900.0  # a node may have to pull the image first
RESULT_BYTES = 64_000
SECONDS = 24 * 3600.0  # a large database over a slow network
TRY_MEMORY = 512  # MiB, for the server that verifies the backup
TOLD_SECONDS = 30.0
BACKUPS = {f"{DATA_ROOT}/{SERVICE}-backups": "/backups"}
RESTORED = {f"{DATA_ROOT}/{SERVICE}-restored": "/restored"}
SERVER = {f"{DATA_ROOT}/{SERVICE}": "/var/lib/mysql", f"/run/bob/{SERVICE}": "/run/mysqld"}
HOST = {str(DATA_ROOT): "/host"}


@dataclass(frozen=True)
class Part:
    """One node's share of a job: a `galera_bootstrap.backup.program` command and its arguments.

    `folders` maps host directories to mount points in the container.
    """

    node: str
    does: str
    what: Mapping[str, Any]
    folders: Mapping[str, str] = field(default_factory=dict)
    memory: int = 128


@dataclass(frozen=True)
class Work:
    """One batch job. `id` does not depend on the leader, so a new leader resumes the job."""

    nomad: Nomad
    id: str
    image: str

    @property
    def job(self) -> BatchJob:
        """The underlying Nomad job."""
        return BatchJob(self.nomad, self.id, TASK)

    def carry_out(
        self, parts: Sequence[Part], deadline: Deadline, say: Callable[[str], None]
    ) -> dict[str, dict[str, Any]]:
        """Run the job to completion. Returns each part's result and node, keyed by command.

        Raises `Temporary` if a part fails or its node is lost. The job is removed in either case,
        unless leadership was lost: the new leader then resumes it.
        """
        self.begin(parts)
        try:
            done = self.follow(parts, deadline, say)
        except (LockLost, Conflict):
            raise
        except BobError:
            self.end()
            raise
        self.end()
        return done

    def begin(self, parts: Sequence[Part]) -> None:
        """Submit the job, unless it has already been submitted."""
        if self.job.begun:
            return
        self.nomad.variables.put(own(self.id), certificate())
        variables = {
            "id": self.id,
            "image": self.image,
            "script": script(PROGRAM),
            "parts": [
                {
                    "name": f"{each.does}-{each.node}",
                    "node": each.node,
                    "memory": each.memory,
                    "arguments": [each.does, json.dumps(dict(each.what))],
                    "volumes": [f"{host}:{inside}" for host, inside in each.folders.items()],
                }
                for each in parts
            ],
        }
        self.job.begin(own_catalogue().text(SERVICE, JOB), variables)

    def follow(
        self, parts: Sequence[Part], deadline: Deadline, say: Callable[[str], None]
    ) -> dict[str, dict[str, Any]]:
        """Wait for all parts to finish. See `carry_out` for the result."""
        told, begin = "", Deadline(BEGIN_SECONDS, deadline.clock)
        for allocations in self.job.looks(deadline):
            self._check(allocations)
            done = [each for each in allocations if each.status == COMPLETE]
            if len(done) == len(parts):
                return {
                    each.group.partition("-")[0]: self._result(each, deadline.clock)
                    for each in done
                }
            running = [each for each in allocations if each.running]
            said = "; ".join(filter(None, map(self.job.last_words, running)))
            if said and said != told:
                say(said)
                told = said
            if not said and begin.passed():
                nodes = ", ".join(each.node for each in parts)
                raise Temporary(f"timed out: {nodes} did not start")
        raise Temporary(f"timed out: {told}")

    def check(self) -> None:
        """Raise `Temporary` with a failed part's last log line, if any part has failed."""
        self._check(self.nomad.state.allocations(self.id))

    def end(self) -> None:
        """Delete the job and its certificate. Idempotent."""
        self.job.end()
        self.nomad.variables.delete(own(self.id))

    def certificate(self) -> Mapping[str, str]:
        """Return the job's TLS credentials, for a peer outside the job."""
        found = self.nomad.variables.get(own(self.id))
        return found.items if found else {}

    def _check(self, allocations: Sequence[Allocation]) -> None:
        """Raise if a part failed or its node was lost, since no other node has its files."""
        if failed := [each for each in allocations if each.over and each.status != COMPLETE]:
            raise Temporary("; ".join(map(self._why, failed)), delay=5.0)

    def _why(self, each: Allocation) -> str:
        if each.status != FAILED:
            return f"{each.node_name} was lost"
        return self.job.last_words(each) or f"{each.node_name}: the task could not start"

    def _result(self, each: Allocation, clock: Clock) -> dict[str, Any]:
        """Read a part's result from its last output line, which may arrive after it exits."""
        limit = Deadline(TOLD_SECONDS, clock)
        while True:
            try:
                text = self.nomad.rollouts.log(each.id, TASK, STDOUT, RESULT_BYTES)
                found: dict[str, Any] = json.loads(text.strip().splitlines()[-1])
            except (Unreachable, Refused, ValueError, IndexError) as error:
                if limit.passed():
                    raise Temporary(f"{each.node_name} reported no result") from error
                sleep(LOOK_SECONDS, clock)
            else:
                return {**found, "node": each.node_name}


def certificate() -> dict[str, str]:
    """Issue one certificate for both ends of a transfer. The CA's key is discarded."""
    from bob.provision.certificates import create_authority, issue

    now = datetime.now(UTC)
    authority = create_authority("work on a database", now)
    pair = issue(authority, LeafRequest(("work",)), now)
    return {
        "ca": authority.certificate.decode(),
        "cert": pair.certificate.decode(),
        "key": pair.key.decode(),
    }
