"""All judgement of a compute node: obey, fence itself, and for how long to feed. No I/O, no clock.

The host kills its VMs when it is told to, and by itself when no server has heard it for as long as
its lease lasts. It then stays fenced, over restarts of this daemon and of the host, until an order
opens it. Moments are seconds since boot on this host, sleep included.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from computeha.model import Command, Isolation, Order, Phase, Times

PROGRESS_SECONDS = 3.0  # each decision lets the watchdog be fed for so long


@dataclass(frozen=True, slots=True)
class State:
    """What this host is at; kept below /run, so a reboot begins anew and a restart does not.

    `number` is of the order that was obeyed last, `since` the moment when the phase began, `kills`
    how often everything was found dead after it was killed.
    `renewed` is when the last renewal that was answered was *sent*, and `times` what it promised.
    """

    phase: Phase
    number: int = 0
    kills: int = 0
    since: float = 0.0
    renewed: float = 0.0
    times: Times = field(default_factory=Times)
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Found:
    """`dead`: looks since the phase began found neither a VM nor nova-compute for long enough."""

    boot_id: str
    orders: tuple[Order, ...] = ()
    dead: bool = False


@dataclass(frozen=True, slots=True)
class Decision:
    """The next state; whether VMs and nova-compute are to be killed now; the moment up to which the
    watchdog may be fed, if this decision is not followed by another one; and whether the host has
    to start anew."""

    state: State
    kill: bool
    feed_until: float
    restart: bool = False


def decide(state: State, found: Found, now: float, wanted: Times, isolation: Isolation) -> Decision:
    """What this host does next. `wanted` are the times it is configured with."""
    times = state.times.shorter(wanted)
    state = obey(state, found, now)
    if lease_is_over(state, now, times, isolation):
        reason = f"no server has responded for {now - state.renewed:.1f} s"
        state = replace(state, phase=Phase.FENCING, since=now, reason=reason)
    if state.phase is Phase.FENCING and found.dead:
        state = replace(state, phase=Phase.FENCED, since=now, kills=state.kills + 1)
    elif state.phase is Phase.FENCED and not found.dead:  # somebody has started one all the same
        state = replace(state, phase=Phase.FENCING, since=now)
    return Decision(
        state=state,
        kill=state.phase is not Phase.OPEN,
        feed_until=feed_until(state, now, times, isolation),
        restart=has_to_restart(state, found),
    )


def obey(state: State, found: Found, now: float) -> State:
    """Take the newest order, if it is newer than what was obeyed and meant for this boot.

    An event that is late, doubled or forged, and an order of a former leader or boot, change
    nothing: orders come from the KV, and only their number counts.
    """
    fresh = [o for o in found.orders if o.boot_id == found.boot_id and o.number > state.number]
    if not fresh:
        return state
    order = max(fresh, key=lambda each: each.number)
    phase: Phase = Phase.OPEN
    if order.wish is Command.FENCE:
        phase = Phase.FENCING if state.phase is Phase.OPEN else state.phase
    elif state.phase is Phase.FENCING:
        return state  # what is being killed is finished first; the order is there to be read again
    since = state.since if phase is state.phase else now
    return replace(state, phase=phase, number=order.number, since=since, reason=order.reason)


def has_to_restart(state: State, found: Found) -> bool:
    """The order that we have obeyed wants it, and no VM is left."""
    wanted = any(
        order.restart and order.boot_id == found.boot_id and order.number == state.number
        for order in found.orders
    )
    return wanted and state.phase is Phase.FENCED


def lease_is_over(state: State, now: float, times: Times, isolation: Isolation) -> bool:
    """The servers may take our VMs for dead soon: from the moment of *sending* on."""
    if state.phase is not Phase.OPEN or isolation is Isolation.KEEP:
        return False
    return now - state.renewed >= times.lease


def feed_until(state: State, now: float, times: Times, isolation: Isolation) -> float:
    """The watchdog is fed while the lease lives or the VMs are dead, and `kill` seconds longer."""
    if state.phase is Phase.FENCED:
        return now + PROGRESS_SECONDS
    limits = [now + PROGRESS_SECONDS]
    if state.phase is Phase.FENCING:
        limits.append(state.since + times.kill)
    if isolation is Isolation.FENCE:
        limits.append(state.renewed + times.lease + times.kill)
    return min(limits)
