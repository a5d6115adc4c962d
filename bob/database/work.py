"""Work on the files of the database: a job of Nomad that runs only while there is some.

Each part of it runs on one node. Parts that talk to each other show a certificate that is made for
this work alone, and kept in a variable that no other job can read.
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
BEGIN_SECONDS = 900.0  # a node may have to fetch the image first
RESULT_BYTES = 64_000
SECONDS = 24 * 3600.0  # a large database over a slow network
TRY_MEMORY = 512  # MiB: a server runs with the copy
TOLD_SECONDS = 30.0
BACKUPS = {f"{DATA_ROOT}/{SERVICE}-backups": "/backups"}
RESTORED = {f"{DATA_ROOT}/{SERVICE}-restored": "/restored"}
SERVER = {f"{DATA_ROOT}/{SERVICE}": "/var/lib/mysql", f"/run/bob/{SERVICE}": "/run/mysqld"}
HOST = {str(DATA_ROOT): "/host"}


@dataclass(frozen=True)
class Part:
    """What one node does: a word of `galera_bootstrap.backup.program`, and what it has to know.

    `folders` are those of the host, with their names in the container.
    """

    node: str
    does: str
    what: Mapping[str, Any]
    folders: Mapping[str, str] = field(default_factory=dict)
    memory: int = 128


@dataclass(frozen=True)
class Work:
    """One job: `id` is the same whoever leads, so another leader goes on with it."""

    nomad: Nomad
    id: str
    image: str

    @property
    def job(self) -> BatchJob:
        """What does it."""
        return BatchJob(self.nomad, self.id, TASK)

    def carry_out(
        self, parts: Sequence[Part], deadline: Deadline, say: Callable[[str], None]
    ) -> dict[str, dict[str, Any]]:
        """From begin to end; what each part has told, by its word, and its node.

        Raises `Temporary` when one fails, or its node is lost. Nothing of it is left then, but when
        another agent leads: that one goes on with it.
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
        """Have Nomad do it, unless it does already."""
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
        """Wait for the end of all parts. See `carry_out`."""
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
        """Raise `Temporary` with the last words of a part that failed."""
        self._check(self.nomad.state.allocations(self.id))

    def end(self) -> None:
        """Leave nothing of it. Safe to repeat."""
        self.job.end()
        self.nomad.variables.delete(own(self.id))

    def certificate(self) -> Mapping[str, str]:
        """What the parts show to each other, for who takes part from elsewhere."""
        found = self.nomad.variables.get(own(self.id))
        return found.items if found else {}

    def _check(self, allocations: Sequence[Allocation]) -> None:
        """A lost node is a failure, too: the files are there, and nowhere else."""
        if failed := [each for each in allocations if each.over and each.status != COMPLETE]:
            raise Temporary("; ".join(map(self._why, failed)), delay=5.0)

    def _why(self, each: Allocation) -> str:
        if each.status != FAILED:
            return f"{each.node_name} was lost"
        return self.job.last_words(each) or f"{each.node_name}: the task could not start"

    def _result(self, each: Allocation, clock: Clock) -> dict[str, Any]:
        """What a part told at its end; its last line may arrive after that."""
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
    """For both ends. The key of the authority behind it is forgotten at once."""
    from bob.provision.certificates import create_authority, issue

    now = datetime.now(UTC)
    authority = create_authority("work on a database", now)
    pair = issue(authority, LeafRequest(("work",)), now)
    return {
        "ca": authority.certificate.decode(),
        "cert": pair.certificate.decode(),
        "key": pair.key.decode(),
    }
