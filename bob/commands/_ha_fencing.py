"""Progress output for manually fencing or unfencing a host.

The compute HA leader does the work, and continues after Ctrl-C.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rich.markup import escape

from bob import console
from bob.clients.consul.kv import leader_of
from bob.clients.http import Unreachable
from bob.errors import DeadlinePassed, Permanent, Unfinished
from bob.keys import HA_EVACUATIONS, HA_HOSTS, HA_LEADER_KEY
from bob.upkeep.compute_ha.fencing import outcome
from bob.upkeep.compute_ha.state import below, records
from bob.waiting import Deadline, sleep
from computeha.evacuation.facts import Progress
from computeha.model import Record, Stage

if TYPE_CHECKING:
    from bob.clients.consul import Consul

LONGEST = 24 * 3600.0  # longer than any evacuation
LOOK_SECONDS = 1.0  # poll interval for evacuation progress and loss of the leader
RETRY_SECONDS = 0.5
NOBODY = "there is no leader; it continues once one is elected"


def follow(consul: Consul, host: str, *, fence: bool, timeout: float | None = None) -> Record:
    """Print progress until the request is complete, then return the host's record.

    Raises `Permanent` if the request fails, `Unfinished` on Ctrl-C, and `DeadlinePassed` after
    `timeout` seconds. In the last two cases the leader continues.
    """
    deadline = Deadline(LONGEST if timeout is None else timeout)
    index, told, taken_up = 0, "", False
    try:
        while True:
            try:
                record, sentence, index = _look(consul, host, index, deadline)
            except Unreachable as error:
                sentence, index = f"Consul is not responding: {error}", 0
                sleep(RETRY_SECONDS, deadline.clock)
            else:
                end = outcome(fence, record, taken_up)
                taken_up = taken_up or record.manual
                if end == "":
                    return record
                if end:
                    raise Permanent(f"{host}: {end}", cure=f"See: bob ha explain {host}")
            if sentence != told:
                console.err.print(escape(f"{host}: {sentence}"))
                told = sentence
            if deadline.passed():
                raise DeadlinePassed(
                    f"{host} has not reached that state after {deadline.seconds:.0f} s: {sentence}",
                    cure=f"The leader continues. Check again with: bob ha explain {host}",
                )
    except KeyboardInterrupt:
        raise unfinished(host) from None


def unfinished(host: str) -> Unfinished:
    """Build the error for a request that is recorded but not yet complete."""
    return Unfinished(
        f"the request for {host} is recorded but not finished; the leader continues",
        cure=f"Check again with: bob ha explain {host}",
    )


def _look(consul: Consul, host: str, index: int, deadline: Deadline) -> tuple[Record, str, int]:
    """Long-poll the host's record, and return it with a status line and the Consul index."""
    wait = max(0.01, min(LOOK_SECONDS, deadline.left()))
    read = consul.kv.read(HA_HOSTS + host, index=index, wait=wait)
    record = records([read.value] if read.value else []).get(host, Record(host))
    if not leader_of(consul.kv.get(HA_LEADER_KEY)):
        return record, NOBODY, read.index
    entry = consul.kv.get(HA_EVACUATIONS + host)
    progress = below(Progress, HA_EVACUATIONS, [entry] if entry else []).get(host)
    said = progress.said if progress and progress.is_for(record) else ""
    now = "" if record.stage is Stage.IN_SERVICE else record.held or said or record.reason
    return record, f"{record.stage}: {now}" if now else record.stage, read.index
