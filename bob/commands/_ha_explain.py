"""`bob ha explain`: a host's observations, the verdict, the action taken and the next steps.

Heartbeats in the KV store have no timestamps and outlive a dead host, so `listen` polls to see
which are still being updated. `chain` builds the view without I/O, and `draw_chain` prints it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rich.markup import escape
from rich.padding import Padding
from rich.table import Table

from bob import console
from bob.commands._ha_status import COLOURS, host_view
from bob.durations import rounded, timestamp
from bob.errors import BobError
from bob.keys import HA_LEASES, HA_ORDERS, HA_SIGHTINGS
from bob.upkeep.compute_ha.state import HaState, below
from bob.waiting import SYSTEM_CLOCK, Clock, Deadline, sleep
from computeha.config import MGMT, Action, Limits, Patience
from computeha.fencing import NO_BMC, NOT_ASKED, OWN
from computeha.model import (
    Isolation,
    Lease,
    Link,
    Order,
    Own,
    Phase,
    Record,
    Sighting,
    Stage,
    Times,
)

if TYPE_CHECKING:
    from bob.clients.consul import Consul

SCHEMA = "bob/ha-host/1"
SHOWN_EVENTS = 6
LISTEN_SECONDS = 3.5  # hosts send a heartbeat every second, observers every two
LOOK_SECONDS = 0.3
BLIND = {Own.CUT: "has no link", Own.SILENT: "sees no peers"}  # why an observer is ignored
NOT_HEARD = "[dim]no heartbeat[/]"  # not "silent": hosts use that for an unresponsive network


@dataclass(frozen=True)
class Voices:
    """The latest reports from a host and from the observers.

    `orders` has the host's current order on each network, and `mute` the error of each unreachable
    network. `spoke` names the observers that reported during `listen`, and `renews` says whether
    the host renewed its lease in that time.
    """

    lease: Lease | None = None
    orders: Mapping[str, Order] = field(default_factory=dict)
    sightings: Mapping[str, Sighting] = field(default_factory=dict)
    mute: Mapping[str, str] = field(default_factory=dict)
    spoke: frozenset[str] = frozenset()
    renews: bool = False


def listen(
    networks: Mapping[str, Consul], host: str, seconds: float, clock: Clock = SYSTEM_CLOCK
) -> Voices:
    """Poll until the host and all observers have reported, for at most `seconds`.

    Raises `BobError` if Consul on mgmt does not respond.
    """
    first = _read(networks, host)
    deadline = Deadline(seconds, clock)  # excludes the time lost on dead networks above
    answering = {name: consul for name, consul in networks.items() if name not in first.mute}
    while True:
        last = deadline.passed()
        latest = _read(answering, host)
        spoke = frozenset(
            name
            for name, each in latest.sightings.items()
            if name not in first.sightings or each.seq != first.sightings[name].seq
        )
        renews = _place(latest.lease) > _place(first.lease)
        if last or (renews and len(spoke) == len(latest.sightings)):
            mute = {**first.mute, **latest.mute}
            return Voices(latest.lease, latest.orders, latest.sightings, mute, spoke, renews)
        sleep(LOOK_SECONDS, clock)


def _read(networks: Mapping[str, Consul], host: str) -> Voices:
    """Read all networks once. The newest lease wins: a host renews on any network it reaches."""
    leases, orders, mute = list[Lease](), dict[str, Order](), dict[str, str]()
    for name, consul in networks.items():
        try:
            found = [
                entry for key in (HA_LEASES, HA_ORDERS) if (entry := consul.kv.get(key + host))
            ]
        except BobError as error:
            if name == MGMT:
                raise
            mute[name] = error.message
            continue
        leases += below(Lease, HA_LEASES, found).values()
        orders.update((name, order) for order in below(Order, HA_ORDERS, found).values())
    sightings = below(Sighting, HA_SIGHTINGS, networks[MGMT].kv.list(HA_SIGHTINGS))
    return Voices(max(leases, key=_place, default=None), orders, sightings, mute)


def _place(lease: Lease | None) -> tuple[str, int]:
    return lease.place if lease else ("", 0)


def chain(host: str, state: HaState, voices: Voices) -> dict[str, Any]:
    """Build the view of `bob ha explain`: observations, verdict, action and next steps."""
    found = host_view(host, state)
    record, lease, settings = state.record(host), voices.lease, state.settings
    return {
        "schema": SCHEMA,
        "cluster": state.cluster,
        "host": host,
        "stage": record.stage,
        "since": record.at or None,
        "seen": {
            network: {
                "observers": {
                    name: {
                        "sees": each.members.get(network, {}).get(host),
                        "is": each.own.get(network),
                        "speaks": name in voices.spoke,
                    }
                    for name, each in voices.sightings.items()
                },
                "host": lease.links.get(network) if lease and voices.renews else None,
            }
            for network in state.networks
        },
        "mute": dict(voices.mute),
        "lease": {
            "renewed": voices.renews,
            "phase": lease.phase,
            "vms": lease.running,
            "watchdog": lease.armed,
            "isolation": lease.isolation,
            "order": lease.number,
            "silence": lease.times.silence,
        }
        if lease
        else None,
        "verdict": {
            "networks": found["networks"],
            "action": found["action"],
            "why": state.said.get(host, {}).get("why", "all its networks are up"),
            "by": state.leader or None,
            "confirm": _confirm(host, state),
            "max_hosts": Limits(settings.host_limit).of(len(state.hosts)),
            "max_percent": settings.max_percent,
        },
        "order": _order(record, voices),
        "proof": record.proof or None,
        "vms": _vms(host, state),
        "events": [event(each) for each in state.history if each.node == host][-SHOWN_EVENTS:],
        "waits_for": _waits_for(found, record, state),
        "proofs": list(_proofs(found, lease, state)) if record.stage is Stage.FENCING else [],
        "you_can": list(_you_can(found, record, state)),
    }


def event(record: Record) -> dict[str, Any]:
    """Build the view of a stage change. An evacuation's reason is the proof of fencing."""
    return {
        "at": record.at,
        "host": record.node,
        "stage": record.stage,
        "order": record.number,
        "why": record.proof if record.stage is Stage.EVACUATING else record.reason,
    }


def _order(record: Record, voices: Voices) -> dict[str, Any] | None:
    """Describe the last order, the networks it is published on, and whether the host obeyed."""
    if not record.number:
        return None
    lease = voices.lease
    return {
        "number": record.number,
        "epoch": record.epoch,
        "reason": record.reason,
        "wish": next((o.wish for o in voices.orders.values() if o.number == record.number), None),
        "stands_on": [net for net, o in voices.orders.items() if o.number == record.number],
        "obeyed": lease is not None
        and (lease.boot_id, lease.number) >= (record.boot_id, record.number),
    }


def _vms(host: str, state: HaState) -> dict[str, Any]:
    """Describe the evacuation progress for the last order."""
    said, progress, record = state.said.get(host, {}), state.progress.get(host), state.record(host)
    old = record.stage is Stage.IN_SERVICE and progress and not progress.tries
    if progress is None or old or not progress.is_for(record):
        return {"asked": 0, "moving": [], "left": [], "said": ""}
    return {
        "asked": len(progress.tries),
        "moving": said.get("moving", []),
        "left": sorted(progress.left.values()),
        "said": progress.said,
    }


def _confirm(host: str, state: HaState) -> float:
    """Return how many seconds a failure must persist before the leader acts.

    A definite failure waits only long enough for other hosts to report theirs.
    """
    certain = state.said.get(host, {}).get("certain")
    return Patience().gather if certain else state.settings.confirm


def _waits_for(found: dict[str, Any], record: Record, state: HaState) -> str:
    """Describe what the host's handling is waiting for, or return "" if nothing."""
    if not state.leader:
        return "a leader"
    if record.held:
        return record.held
    if record.stage is Stage.IN_SERVICE:
        lost = found["action"] in (Action.FENCE, Action.MIGRATE) and not found["away"]
        if lost and state.settings.mode == "observe":
            return "no action is taken: mode is observe"
        return f"the failure must persist for {_confirm(record.node, state):g} s" if lost else ""
    progress = state.progress.get(record.node)
    return progress.said if progress and not progress.done else ""


def _proofs(found: dict[str, Any], lease: Lease | None, state: HaState) -> Iterator[str]:
    """Yield the possible proofs that the host's VMs are dead. Any one is enough."""
    yield f"{found['host']} confirms that it has killed them, or reboots"
    if found["bmc"] == OWN:
        yield f"its BMC reports power off: it is powered off after {Patience().kill:g} s"
    elif found["bmc"] != NO_BMC:
        yield f"its BMC reports power off, but: {found['bmc'] or NOT_ASKED}"
    if lease and lease.armed and lease.isolation is Isolation.FENCE:
        wanted = Times(**state.settings.times.model_dump())
        silence = max(lease.times.silence, wanted.silence)
        yield f"it is silent for {silence:g} s: its watchdog has reset it by then"


def _you_can(found: dict[str, Any], record: Record, state: HaState) -> Iterator[str]:
    """Yield suggestions for the operator."""
    host = record.node
    if not state.leader:
        yield "check the servers: bob status"
    if state.paused:
        yield f"end the pause ({state.paused}): bob ha resume"
    down = [network for network, link in found["networks"].items() if link == Link.DOWN]
    if down and len(down) == len(found["networks"]):
        yield f"check {host} itself: is it powered on, and what is on its console?"
    elif down:
        nics = " and ".join(down)
        yield f"check {nics} of {host}: the NIC, the cable, the switch port"
    if record.stage is Stage.FENCING and not record.proof:
        yield f"if you know that {host} is off, power it on: a reboot proves that its VMs are dead"
        yield (
            "if it will never boot again, and you have verified that it is off: bob ha fence "
            f"{host} --dead"
        )
    if record.stage is Stage.FENCED and _waits_for_a_person(record, state):
        yield f"return it to service: bob ha unfence {host}"
    if record.stage is Stage.IN_SERVICE and found["phase"] == Phase.OPEN:
        yield f"fence it and evacuate its VMs: bob ha fence {host}"


def _waits_for_a_person(record: Record, state: HaState) -> bool:
    """Return whether the host needs a manual unfence even after it is healthy again."""
    return record.manual or len(record.fences) >= state.settings.fences


def draw_chain(view: dict[str, Any]) -> None:
    """Print the view of `bob ha explain`."""
    at = view["since"]
    since = f" since {timestamp(at)} ({rounded(time.time() - at)})" if at else ""
    console.out.print(f"[bold]{escape(view['host'])}[/]: {view['stage']}{since}")
    _head("seen")
    console.out.print(Padding(_seen(view), (0, 0, 0, 2), expand=False))
    console.out.print(f"  {escape(_lease(view))}")
    for network in view["mute"]:
        console.out.print(f"  Consul on {network} is not responding")
    _head("judged")
    verdict = view["verdict"]
    row = " ".join(verdict["networks"].values())
    console.out.print(f"  {row} -> {verdict['action']}: {escape(verdict['why'])}")
    if verdict["action"] in (Action.FENCE, Action.MIGRATE):
        stays = f"if this persists for {verdict['confirm']:g} s"
        storm = f"more than {verdict['max_hosts']} or {verdict['max_percent']} % of all hosts"
        console.out.print(f"  [dim]{stays}, unless {storm} are lost at once[/]")
    if view["order"]:
        _head("done")
        _done(view)
    if view["waits_for"]:
        _head("waits")
        console.out.print(f"  {escape(view['waits_for'])}")
        _lines(view["proofs"])
    if view["you_can"]:
        _head("you can")
        _lines(view["you_can"])


def draw_events(events: list[dict[str, Any]]) -> None:
    """Print one line per stage change."""
    if not events:
        console.out.print("No action has been taken yet.")
    for each in events:
        console.out.print(f"{timestamp(each['at'])}  {escape(each['host'])}: {_event(each)}")


def _event(event: dict[str, Any]) -> str:
    return f"[bold]{event['stage']}[/]: {escape(event['why'])}"


def _head(title: str) -> None:
    console.out.print(f"[bold]{title}[/]")


def _lines(lines: list[str]) -> None:
    for line in lines:
        console.out.print(f"  - {escape(line)}")


def _seen(view: dict[str, Any]) -> Table:
    """Build a table with a row per network, and a column per observer and for the host itself."""
    networks = view["seen"]
    observers = list(next(iter(networks.values()))["observers"])
    titles = ("NETWORK", *observers, f"{view['host']} ITSELF", "VERDICT")
    table = console.table(*map(escape, titles), overflow="fold")
    for name, seen in networks.items():
        link = Link(view["verdict"]["networks"][name])
        table.add_row(
            name,
            *(_sight(seen["observers"][observer]) for observer in observers),
            seen["host"] or NOT_HEARD,
            f"[{COLOURS[link]}]{link}[/]",
        )
    return table


def _sight(sight: dict[str, Any]) -> str:
    """Format one observer's sighting, which counts only if its own link is healthy."""
    if not sight["speaks"]:
        return NOT_HEARD
    if sight["is"] != Own.WELL:
        return f"[dim]{BLIND.get(sight['is'], 'cannot tell')}[/]"
    return sight["sees"] or "not a member"


def _lease(view: dict[str, Any]) -> str:
    lease, host = view["lease"], view["host"]
    if lease is None:
        return f"{host} has never sent a heartbeat"
    watchdog = "watchdog armed" if lease["watchdog"] else "no watchdog"
    state = f"{lease['phase']}, {lease['vms']} VMs, {watchdog}, acknowledged order {lease['order']}"
    return (
        f"{host} renews its lease: {state}"
        if lease["renewed"]
        else f"{host} sends no heartbeat. Last state: {state}"
    )


def _done(view: dict[str, Any]) -> None:
    order, vms = view["order"], view["vms"]
    for each in view["events"]:
        console.out.print(f"  {timestamp(each['at'])}  {_event(each)}")
    obeyed = "obeyed" if order["obeyed"] else "not acknowledged yet"
    where = ", ".join(order["stands_on"]) or "no network"
    command = f" ({order['wish']})" if order["wish"] else ""
    console.out.print(f"  order {order['number']}{command} is published on {where}: {obeyed}")
    if view["proof"]:
        console.out.print(f"  proof: {escape(view['proof'])}")
    if vms["said"]:
        moving = f": {', '.join(vms['moving'])}" if vms["moving"] else ""
        console.out.print(f"  VMs: {escape(vms['said'] + moving)}")
    for reason in vms["left"]:
        console.out.print(f"  [yellow]stays:[/] {escape(reason)}")
