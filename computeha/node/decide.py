"""A compute node's decisions on orders, self-fencing and the watchdog. No I/O or clock.

The host kills its VMs when ordered to, or when its lease expires without contact to any server. It
then stays fenced, across daemon restarts and reboots, until an order unfences it. Times are seconds
since this host booted, including suspend.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from computeha.model import Command, Isolation, Order, Phase, Times

PROGRESS_SECONDS = 3.0  # each decision permits feeding the watchdog for this long


@dataclass(frozen=True, slots=True)
class State:
    """The host's fencing state. Stored under /run: survives a daemon restart, not a reboot.

    - `number`: the last order obeyed.
    - `since`: when the phase began.
    - `kills`: how many kills were verified as complete.
    - `renewed`: when the last acknowledged renewal was *sent*; `times` is what it promised.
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
    """The observations that a decision is based on.

    `dead`: since the phase began, checks have found no VM and no nova-compute for long enough.
    `agent_down`: when a Consul agent last failed to accept a renewal although its network worked.
    """

    boot_id: str
    orders: tuple[Order, ...] = ()
    dead: bool = False
    agent_down: float = float("-inf")


@dataclass(frozen=True, slots=True)
class Decision:
    """The next state and the actions to take.

    `kill`: kill the VMs and nova-compute now. `feed_until`: the time up to which the watchdog may
    be fed if no further decision follows. `restart`: reboot the host.
    """

    state: State
    kill: bool
    feed_until: float
    restart: bool = False


def decide(state: State, found: Found, now: float, wanted: Times, isolation: Isolation) -> Decision:
    """Decide what this host does next. `wanted` has its configured timeouts."""
    times = state.times.shorter(wanted)
    state = obey(state, found, now)
    grace = times.grace if found.agent_down > state.renewed else 0.0
    if lease_is_over(state, now - grace, times, isolation):
        reason = f"no server has responded for {now - state.renewed:.1f} s"
        state = replace(state, phase=Phase.FENCING, since=now, reason=reason)
    if state.phase is Phase.FENCING and found.dead:
        state = replace(state, phase=Phase.FENCED, since=now, kills=state.kills + 1)
    elif state.phase is Phase.FENCED and not found.dead:  # something was started despite the fence
        state = replace(state, phase=Phase.FENCING, since=now)
    return Decision(
        state=state,
        kill=state.phase is not Phase.OPEN,
        feed_until=feed_until(state, now, times, isolation),
        restart=has_to_restart(state, found),
    )


def obey(state: State, found: Found, now: float) -> State:
    """Apply the newest order, if it is for this boot and newer than the last one obeyed.

    Late, duplicate or forged events, and orders from a former leader or boot, have no effect:
    orders come from the KV, and only their number counts.
    """
    fresh = [o for o in found.orders if o.boot_id == found.boot_id and o.number > state.number]
    if not fresh:
        return state
    order = max(fresh, key=lambda each: each.number)
    phase: Phase = Phase.OPEN
    if order.wish is Command.FENCE:
        phase = Phase.FENCING if state.phase is Phase.OPEN else state.phase
    elif state.phase is Phase.FENCING:
        return state  # finish the kill first; the order will be read again
    since = state.since if phase is state.phase else now
    return replace(state, phase=phase, number=order.number, since=since, reason=order.reason)


def has_to_restart(state: State, found: Found) -> bool:
    """Return whether the last order obeyed requests a reboot and no VM is left."""
    wanted = any(
        order.restart and order.boot_id == found.boot_id and order.number == state.number
        for order in found.orders
    )
    return wanted and state.phase is Phase.FENCED


def lease_is_over(state: State, now: float, times: Times, isolation: Isolation) -> bool:
    """Return whether the lease has expired, counted from when the renewal was *sent*.

    The servers may then soon assume that our VMs are dead.
    """
    if state.phase is not Phase.OPEN or isolation is Isolation.KEEP:
        return False
    return now - state.renewed >= times.lease


def feed_until(state: State, now: float, times: Times, isolation: Isolation) -> float:
    """Return the time up to which the watchdog may be fed.

    Feeding continues while the lease is valid or the VMs are dead, plus `kill` seconds to kill
    them.
    """
    if state.phase is Phase.FENCED:
        return now + PROGRESS_SECONDS
    limits = [now + PROGRESS_SECONDS]
    if state.phase is Phase.FENCING:
        limits.append(state.since + times.kill)
    if isolation is Isolation.FENCE:
        limits.append(state.renewed + times.lease + times.kill)
    return min(limits)
