"""The per-host state machine, from the current situation to the next record. No I/O or clock.

Stages:
    in service -> fencing -> evacuating -> fenced -> unfencing -> in service
    in service -> migrating -> unfencing, or fencing if live migration fails

A record is stored before it is acted on; `effects` derives the actions. A host that has obeyed an
order is never left halfway: each stage ends automatically once its condition holds.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from computeha.config import Action, Patience
from computeha.fencing import Blocklist, Power, Reading, Shutout
from computeha.leader.situation import RENEW_SECONDS, SHUT, Asked, Situation
from computeha.model import Command, Isolation, Link, Order, Phase, Record, Stage

HOUR = 3600.0
LOST = (Stage.MIGRATING, Stage.FENCING)
SHUT_OUT = "Ceph blocklists its VMs until the host reboots"
SILENT_SECONDS = 30.0  # longer than a restart takes
SILENT = "its computeha sends no heartbeat: see journalctl -u computeha on the host"
RETURN_SECONDS = 900.0  # a large host takes minutes to boot
FAULT_SECONDS = 20.0  # hosts report a shared fault one after another
FORGOTTEN_SECONDS = 60.0  # a host silent for this long no longer needs fast polling


def decide(situation: Situation, now: float, at: float, epoch: int, patience: Patience) -> Record:
    """Return the host's next record, or the same one if nothing changes. `at` is Unix time."""
    if situation.is_outdated:
        found = _open(situation, "a later order has unfenced it: the record is stale")
        return replace(found, at=at, epoch=epoch, held="", blocked=(), cut_off=False)
    if situation.asked is not None and situation.asked.fence and situation.record.stage in SHUT:
        return _by_hand(situation.record, situation.asked)
    if (noted := _noted(situation)) != situation.record:
        return noted
    steps = {
        Stage.IN_SERVICE: _in_service,
        Stage.MIGRATING: _migrating,
        Stage.FENCING: _fencing,
        Stage.EVACUATING: _evacuating,
        Stage.FENCED: _fenced,
        Stage.UNFENCING: _unfencing,
    }
    found = steps[situation.record.stage](situation, now, patience)
    if found.stage is situation.record.stage and found.number == situation.record.number:
        return found
    fences = tuple(moment for moment in found.fences if abs(at - moment) < HOUR)  # clocks can jump
    newly = found.stage in LOST and situation.record.stage not in LOST
    if newly and not found.manual:
        fences = (*fences, at)
    return replace(found, at=at, epoch=epoch, fences=fences, held="")


def _noted(situation: Situation) -> Record:
    """Update the record's Ceph blocklist state, regardless of its stage."""
    record = situation.record
    if record.cut_off and situation.proof:
        record = replace(record, cut_off=False, proof=situation.proof)
    if record.blocked and situation.started_anew and situation.freed:
        return replace(record, blocked=())
    if record.cut_off:
        return replace(record, blocked=_blocked(situation))
    if record.stage in SHUT and situation.shut_out:
        if situation.waits_for_us:
            return replace(record, blocked=tuple(sorted(situation.shut_out)))
        if record.stage is not Stage.FENCING:  # see `_fence_blocklisted`
            return replace(record, switched_off=True)
    return record


def _blocked(situation: Situation) -> tuple[str, ...]:
    """Return the addresses to blocklist, including any that the host has gained since."""
    return tuple(sorted({*situation.record.blocked, *situation.ceph_addresses}))


def _in_service(situation: Situation, now: float, patience: Patience) -> Record:
    if record := _lost(situation, now, patience):
        return record
    if not situation.waits_for_us:
        heard = situation.heard
        silent = heard is not None and now - heard.moment > SILENT_SECONDS and not situation.away
        return _held(situation.record, SILENT if silent else "")
    return _fallen(situation, now, patience)


def _migrating(situation: Situation, now: float, patience: Patience) -> Record:
    if record := _lost(situation, now, patience):
        return record
    # Hold longer with each failure in the past hour, so that a flapping link does not keep moving
    # VMs.
    hold = patience.hold * max(len(situation.record.fences), 1)
    well = situation.host_state.well and not situation.host_state.faults
    if well and now - situation.host_state.since >= hold:
        return _open(situation, "the host is healthy again")
    if situation.waits_for_us:
        return _fallen(situation, now, patience)
    stays = situation.host_state.action is Action.MIGRATE and not situation.evacuated
    if stays and not situation.hands_off and now - situation.entered >= patience.migrate:
        return _fence(
            situation,
            f"live migration of its VMs failed, and still: {situation.host_state.why}",
            now,
        )
    return _held(situation.record, "")


def _fencing(situation: Situation, now: float, patience: Patience) -> Record:
    record = situation.record
    if not situation.proof:
        if situation.is_back:
            found = _open(situation, "its heartbeat is back, and its VMs never stopped")
            return replace(found, fences=record.fences[:-1])
        if situation.cut_off and not situation.hands_off:
            return replace(record, stage=Stage.EVACUATING, proof=situation.cut_off, cut_off=True)
        # While fencing is suspended a proof is useless, and a powered-off host cannot recover by
        # itself.
        may = record.manual or not situation.hands_off
        due = may and now - situation.entered >= patience.kill
        # A silent host cannot obey the order, so blocklist it without waiting.
        early = may and situation.is_silent(now) and not record.unheard
        blocked = _blocked(situation) if due or early else record.blocked
        return replace(
            record,
            held="there is no proof yet that its VMs are dead",
            switched_off=record.switched_off or due,
            blocked=blocked,
            unheard=record.unheard and not blocked,  # its VMs have lost their disks anyway
        )
    if not situation.hands_off:
        return replace(record, stage=Stage.EVACUATING, proof=situation.proof)
    if situation.waits_for_us and situation.host_state.well and not record.blocked:
        # its VMs start where they were
        return _open(situation, "the host is healthy again")
    return _held(record, situation.hands_off)


def _evacuating(situation: Situation, now: float, patience: Patience) -> Record:
    return (
        replace(situation.record, stage=Stage.FENCED) if situation.evacuated else situation.record
    )


def _fenced(situation: Situation, now: float, patience: Patience) -> Record:
    record, lease = situation.record, situation.lease
    if lease and lease.boot_id == record.boot_id and lease.number > record.number:
        # The host has obeyed an order lost in a restore, and would ignore our reboot order.
        return replace(record, number=lease.number + 1)
    if why := stays_closed(situation, now, patience):
        return _held(situation.record, why)
    if not situation.evacuated:
        return _held(situation.record, "one more of its VMs is still moving")
    asked = situation.asked
    wanted = asked is not None and not asked.fence
    return _open(
        situation, f"requested by {asked.by}" if asked and wanted else "the host is healthy again"
    )


def stays_closed(situation: Situation, now: float, patience: Patience) -> str:
    """Return why a fenced host cannot be unfenced yet, or "" if it can."""
    record = situation.record
    asked = situation.asked is not None and not situation.asked.fence
    if record.manual and not asked:
        return "an operator fenced it and must unfence it"
    if len(record.fences) >= patience.fences and not asked:
        return f"failed {len(record.fences)} times within an hour"
    if not situation.host_state.well:
        return f"not healthy yet: {situation.host_state.why}"
    if not situation.waits_for_us:
        return "its computeha has not confirmed the fencing yet"
    if now - situation.host_state.since < patience.hold:
        return f"healthy again, but for less than {patience.hold:g} s"
    return SHUT_OUT if record.blocked else ""


def restarts(situation: Situation, now: float, patience: Patience) -> bool:
    """Return whether to reboot a fenced host because only the blocklist keeps it fenced.

    The reboot waits while other hosts are down, since its disks and its server are needed then.
    """
    if situation.record.stage is not Stage.FENCED or not situation.evacuated:
        return False
    if situation.started_anew or not situation.spared or situation.hands_off:
        return False
    return stays_closed(situation, now, patience) == SHUT_OUT


def _unfencing(situation: Situation, now: float, patience: Patience) -> Record:
    if record := _lost(situation, now, patience):
        return record
    if situation.fell_again:
        return _fallen(situation, now, patience)
    if not situation.evacuated:
        return situation.record
    return replace(situation.record, stage=Stage.IN_SERVICE, switched_off=False)


def _held(record: Record, why: str) -> Record:
    """Return the record with the reason why the host is on hold; "" clears it."""
    return record if record.held == why else replace(record, held=why)


def _fallen(situation: Situation, now: float, patience: Patience) -> Record:
    """Return the next record of a host whose VMs are down after a boot or self-fencing.

    While a network is down for all hosts, the VMs would not run elsewhere either.
    """
    if situation.shut_out:  # its VMs could not write
        if situation.storm or situation.away:
            return _held(situation.record, f"{_still_refused(situation)}; {situation.hands_off}")
        return _fence_blocklisted(situation, now)
    if situation.host_state.well:
        return _open(situation, "the host is healthy and waits to be unfenced")
    if (
        situation.away
        or situation.host_state.blind
        or now - situation.host_state.since < patience.hold
    ):
        return _held(situation.record, "it has fenced itself and is not healthy yet")
    if situation.storm:
        return _held(situation.record, situation.storm)
    return _fence(situation, f"it has fenced itself, and {situation.host_state.why}", now)


def _lost(situation: Situation, now: float, patience: Patience) -> Record | None:
    """Return the next record of a host that must be fenced or drained, or None otherwise."""
    if situation.asked is not None and situation.asked.fence:
        return _by_hand(
            _fence(situation, f"requested by {situation.asked.by}", now), situation.asked
        )
    if situation.away or situation.heard is None:
        return None
    if situation.shut_out and not situation.storm:  # its VMs cannot write, and may run elsewhere
        return _fence_blocklisted(situation, now)
    host_state = situation.host_state
    if host_state.faults and now - host_state.since < FAULT_SECONDS:
        return None
    if host_state.action not in (Action.FENCE, Action.MIGRATE):
        return _drained(situation) if host_state.faults else None
    if now - host_state.since < (patience.gather if host_state.certain else patience.confirm):
        return None
    if situation.storm:
        return _held(situation.record, situation.storm)
    if (
        host_state.action is Action.FENCE or situation.waits_for_us
    ):  # dead VMs cannot be live-migrated
        return _fence(situation, host_state.why, now)
    if situation.record.stage is Stage.IN_SERVICE:
        return _order(situation, Stage.MIGRATING, host_state.why)
    return None


def _drained(situation: Situation) -> Record | None:
    """Start draining a host whose VMs still work, or return None if that must wait."""
    if situation.record.stage is not Stage.IN_SERVICE or situation.waits_for_us or situation.storm:
        return None
    return _order(situation, Stage.MIGRATING, situation.host_state.why)


def _still_refused(situation: Situation) -> str:
    return f"Ceph still blocklists {', '.join(situation.shut_out)}"


def _fence_blocklisted(situation: Situation, now: float) -> Record:
    """Fence a host that Ceph blocklists without a record of it, and mark it as powered off.

    Blocklisting and power-off are recorded together, so a restore that lost one has lost both.
    Without the mark, the host would never be powered on again.
    """
    return replace(_fence(situation, _still_refused(situation), now), switched_off=True)


def _fence(situation: Situation, reason: str, now: float) -> Record:
    heard = situation.heard
    unheard = heard is not None and heard.is_late(now) and Link.UP not in situation.host_state.links
    keeps = heard is not None and heard.lease.isolation is Isolation.KEEP
    return replace(_order(situation, Stage.FENCING, reason), unheard=unheard and keeps)


def _by_hand(record: Record, asked: Asked) -> Record:
    confirmed = asked.by if asked.dead else record.confirmed
    return replace(record, manual=True, unheard=False, confirmed=confirmed)


def _open(situation: Situation, reason: str) -> Record:
    return replace(_order(situation, Stage.UNFENCING, reason), manual=False)


def _order(situation: Situation, stage: Stage, reason: str) -> Record:
    """Return a record with a new order, numbered above any known to the host or the cluster.

    A KV restored from a backup may be behind the host. `switched_off` is kept until the host is in
    service: its BMC may execute the power-off late, and nothing else would power it on again.
    """
    record, lease = situation.record, situation.lease
    number = 1 + max(record.number, lease.number if lease else 0)
    boot_id = lease.boot_id if lease else record.boot_id
    return replace(
        record,
        stage=stage,
        number=number,
        boot_id=boot_id,
        reason=reason,
        proof="",
        confirmed="",
        unheard=False,
    )


@dataclass(frozen=True, slots=True)
class Effects:
    """The actions that a host's record requires.

    `order` must be stored in the KV of every network. `power` is the state to request from the BMC,
    or None. `ask`: whether to query the BMC for the power state.
    """

    order: Order | None = None
    power: Power | None = None
    ask: bool = False


def effects(
    situation: Situation,
    listed: bool,
    reading: Reading | None,
    now: float,
    kill: float,
    restart: bool = False,
) -> Effects:
    """Derive the order and the BMC requests for one host.

    - `listed`: the VMs to restart with the host are recorded, so it may be unfenced.
    - `kill`: as in `Patience`. Even a host that was powered off earlier gets this long to obey.
    - `restart`: the host must reboot.
    """
    record = situation.record
    power = None
    may = now - situation.entered >= kill and (record.manual or not situation.hands_off)
    # If its VMs fit nowhere else, the host has to come back. If it does not, power it off again:
    # other hosts may have room by now, and its VMs may then start there.
    needed = record.stage is Stage.EVACUATING and situation.unplaced and not record.cut_off
    stays_away = needed and (now - situation.entered) // RETURN_SECONDS % 2 == 1
    alive = record.stage is Stage.FENCING or record.cut_off or stays_away
    if record.switched_off and alive and may and not situation.proof:
        power = Power.OFF
    done = record.stage in (Stage.FENCED, Stage.UNFENCING) and not record.cut_off
    back = done or (needed and not stays_away)
    if record.switched_off and back and not situation.away:  # it may be open for repair
        power = None if reading is not None and reading.power is Power.ON else Power.ON
    silent = situation.heard is not None and situation.heard.is_late(now)
    settled = record.stage is Stage.FENCED and reading is not None and not record.switched_off
    ask = (silent and not settled) or record.stage is Stage.FENCING or record.cut_off
    given = order(record, listed)
    if given is not None and restart:
        given = replace(given, restart=True)
    return Effects(order=given, power=power, ask=ask)


def shutout(situation: Situation, blocklist: Blocklist, now: float) -> Shutout | None:
    """Return the blocklist request for the host, or None if not even a query is needed.

    A change counts only once Ceph reports it, whatever the outcome of the command.
    """
    record = situation.record
    if record.blocked and situation.started_anew:
        return Shutout(free=record.blocked)
    since = max(situation.ordered, now - RENEW_SECONDS)
    due = tuple(
        address
        for address in record.blocked
        if address not in blocklist.addresses
        or blocklist.refused.get(address, float("-inf")) < since
    )
    if due:
        return Shutout(block=due, down=due if situation.is_silent(now) else ())
    settled = record.stage is Stage.FENCED and (record.manual or not situation.waits_for_us)
    return Shutout() if not settled and (situation.is_late(now) or situation.waits_for_us) else None


def order(record: Record, listed: bool) -> Order | None:
    """Return the order to publish for the host, or None if there is none to give yet."""
    if record.number == 0 or record.stage is Stage.MIGRATING:
        return None
    opening = record.stage in (Stage.UNFENCING, Stage.IN_SERVICE)
    if record.unheard and not opening:
        return None
    if opening and record.stage is Stage.UNFENCING and not listed:
        return None
    return Order(
        node=record.node,
        boot_id=record.boot_id,
        number=record.number,
        epoch=record.epoch,
        wish=Command.OPEN if opening else Command.FENCE,
        reason=record.reason,
    )


def waits(situation: Situation, now: float) -> bool:
    """Return whether to poll faster because the host is, or may soon be, changing stage."""
    heard = situation.heard
    if situation.record.stage not in (Stage.IN_SERVICE, Stage.FENCED) and not situation.is_drained:
        return True
    if heard is None or now - heard.moment > FORGOTTEN_SECONDS:
        return False
    return heard.lease.phase is not Phase.OPEN or heard.is_late(now)
