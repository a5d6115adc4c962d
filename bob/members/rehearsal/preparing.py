"""The checks before a rehearsal is requested, and the BMC login that the robot needs for it."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from typing import Any

from bob.durations import parse_seconds
from bob.errors import PreflightRefused, UsageError
from bob.keys import PAUSE_KEY, REHEARSALS
from bob.state import bmc_accounts
from bob.state.operator_context import Context, kept_inventory
from bob.state.pause import parse_pause
from inventory import PasswordUnavailable

LEAST_SECONDS, MOST_SECONDS = 10, 1800  # gossip detects a failure in 3 s; Nomad needs a few more


def parse_length(lasts: str) -> int:
    """Parse the length of the outage into seconds. Raises `UsageError`."""
    seconds = parse_seconds(lasts, "--for")
    if not LEAST_SECONDS <= seconds <= MOST_SECONDS:
        raise UsageError(
            f"--for {lasts} is too {'short' if seconds < LEAST_SECONDS else 'long'}",
            cure=f"Between {LEAST_SECONDS}s and {MOST_SECONDS // 60}m.",
        )
    return seconds


def refuse_paused(context: Context) -> None:
    """Refuse while the robot is paused: it could start unattended later, or leave the host down."""
    entry = context.consul().kv.get(PAUSE_KEY)
    pause = parse_pause(entry.value) if entry else None
    if pause and pause.in_force(time.time()):
        raise PreflightRefused(
            f"the robot is {pause.sentence}, but it must bring the host back",
            cure="Resume it first: bob resume",
        )


def bmc_login(context: Context, host: str, *, needed: bool) -> Mapping[str, Any] | None:
    """Return the host's BMC credentials from the local inventory, or else from compute HA.

    Raises `UsageError` if there are none and they are `needed`.
    """
    kept = kept_inventory(context.folder)
    bmc = next((node.bmc for node in kept.nodes if node.name == host), None) if kept else None
    why = "the inventory has none"
    if bmc is not None:
        try:
            password = bmc.read_password()
        except PasswordUnavailable as error:
            why = str(error)
        else:
            return bmc.login() | {"password": password}
    if found := bmc_accounts.known(context.management()).get(host):
        return found
    if needed:
        raise UsageError(
            f"no BMC credentials for {host}: {why}",
            cure="Add them to the inventory, or use: --by agents",
        )
    return None


def store_login(context: Context, key: str, login: Mapping[str, Any] | None) -> None:
    """Store BMC credentials for the robot, or delete them if `login` is None.

    With them, the robot powers the host back on even if this command dies.
    """
    kv = context.management().kv
    if login is None:
        kv.delete(REHEARSALS + key)
    else:
        kv.put(REHEARSALS + key, json.dumps(dict(login)))
