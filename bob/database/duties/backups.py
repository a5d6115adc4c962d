"""Scheduled database backups.

The service parameters `backup_hours` and `backups_kept` set the interval and the retention.
"""

from __future__ import annotations

import time
from collections.abc import Sequence

from pydantic import ValidationError

from bob.database.state import SERVICE, look
from bob.operations.duty import Action, Do, Memory, Say, Submit
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import default
from bob.services.configuration.store import newest
from bob.state import backups
from bob.state.backups import Backups
from bob.state.view import RECOVERY, ClusterView

INTERVAL = 60.0
NOTE_SECONDS = 900.0
SCOPES = (f"backup/{SERVICE}", f"service/{SERVICE}", f"data/{SERVICE}", "cluster")


def note(context: LeaderContext) -> None:
    """Record the current backup settings, and drop the entries of removed nodes."""
    parameters = own_catalogue().service(SERVICE).parameters
    values = newest(context.consul, SERVICE).values
    every, kept = (
        float(values.get(name, default(parameters[name])))
        for name in ("backup_hours", "backups_kept")
    )
    if look(context.consul).plain:
        every = 0.0  # deployed by an older Bob, whose image has no backup program
    now, nodes = time.time(), context.records.nodes()

    def settled(known: Backups) -> Backups:
        there = tuple(each for each in known.backups if each.node in nodes)
        since = known.since or now
        fresh = {"every": every, "kept": int(kept), "since": since, "backups": there}
        return known.model_copy(update=fresh)

    backups.change(context.records, SERVICE, settled)


class BackUp:
    """Submits a backup when one is due. The robot retries it like any of its operations."""

    name = "backups"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if SERVICE not in view.services or RECOVERY in view.routines:
            return ()
        actions: list[Action] = []
        noted = (view.generations.get(SERVICE, 0), SERVICE in view.backups)
        if memory.get("noted") != noted or now - memory["at"] >= NOTE_SECONDS:
            memory["noted"], memory["at"] = noted, now
            actions.append(Do("record the database's backup interval", note))
        try:
            known = Backups.model_validate_json(view.backups.get(SERVICE, b"{}"))
        except ValidationError as error:
            return (Say(f"the record of the database backups is damaged: {error}"),)
        if known.due(view.now) and not any(scope in view.held for scope in SCOPES):
            reason = f"the last backup of {SERVICE} is {known.every:g} hours old"
            actions.append(Submit(Request("db-backup", SERVICE), reason))
        return tuple(actions)


DUTY = BackUp()
