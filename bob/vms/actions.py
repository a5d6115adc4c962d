"""Starts, stops, resizes and migrates VMs.

Nova accepts an action before it knows whether it will succeed, and leaves the VM unchanged if it
fails. Only the instance action record shows the outcome.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from openstack.exceptions import HttpException, raise_from_response

from bob.cloud import access, host_groups, room
from bob.cloud.defaults import Size
from bob.errors import Permanent, UsageError
from bob.vms import launch, machines, sizes
from bob.vms.session import Session
from bob.waiting import wait_for

SECONDS = 3600.0
OUTCOME_SECONDS = 300.0  # for healthcheck to restart a target's hung nova-compute
LIVE, COMPLETED, FAILED = "live-migration", "completed", "failed"
RESOLVED = (COMPLETED, FAILED, "cancelled")  # "error" is not: the target has yet to decide
ACTIVE, STOPPED, RESIZED, ERROR = "ACTIVE", "SHUTOFF", "VERIFY_RESIZE", "ERROR"
STARTS: Mapping[str, Mapping[str, Any]] = {
    STOPPED: {"os-start": None},
    "PAUSED": {"unpause": None},
    "SUSPENDED": {"resume": None},
    "SHELVED": {"unshelve": None},
    "SHELVED_OFFLOADED": {"unshelve": None},
    ERROR: {"reboot": {"type": "HARD"}},
}


def request(session: Session, server: Any, body: Mapping[str, Any]) -> Any:
    """Send a server action and return Nova's response."""
    answer = session.cloud.compute.post(f"/servers/{server.id}/action", json=body)
    raise_from_response(answer)
    return answer


def settled(session: Session, server: Any, doing: str, leaving: str = "") -> Any:
    """Wait until the VM has no task and has left the status `leaving`; return it."""

    def idle() -> Any:
        found = launch.look(session.cloud, server)
        return found if found and not found.task_state and found.status != leaving else None

    session.say(f"{doing} {server.name}")
    return wait_for(
        idle,
        what=f"the end of {doing} {server.name}",
        deadline=SECONDS,
        interval=0.4,
        longest=3,
        cure=f"Nova continues with it. See: bob vm show {server.name}",
    )


def failure(session: Session, server: Any, doing: str, answer: Any) -> Permanent | None:
    """Return the error of the action that got the response `answer`, or None on success."""
    path = f"/servers/{server.id}/os-instance-actions/{answer.headers['x-openstack-request-id']}"
    events = session.cloud.compute.get(path).json().get("instanceAction", {}).get("events", ())
    reasons = [each.get("details") or each["event"] for each in events if each["result"] == "Error"]
    if server.status == ERROR:
        reasons.append((server.fault or {}).get("message", "the VM is in the state ERROR"))
    if not reasons:
        return None
    reason = room.in_words(reasons[-1])
    return Permanent(f"{doing} {server.name} failed: {reason}", cure=reason.cure)


def act(session: Session, server: Any, doing: str, body: Mapping[str, Any], *expected: str) -> Any:
    """Run an action and return the VM. Raises `Permanent` unless it ends as `expected`."""
    answer = request(session, server, body)
    passing = RESIZED if "confirmResize" in body else ""
    if "rebuild" in body and server.status == STOPPED:
        passing = ACTIVE  # Nova starts the VM, and briefly shows no task before stopping it again
    server = settled(session, server, doing, passing)
    if error := failure(session, server, doing, answer):
        raise error
    if server.status not in expected:
        raise Permanent(
            f"{doing} {server.name} failed: its status is {server.status}",
            cure=f"See: openstack server event list {server.id}",
        )
    return server


def start(session: Session, server: Any) -> Any:
    """Start a VM that is stopped, paused, suspended, shelved or in ERROR."""
    server = _ready(session, server)
    if server.status == ACTIVE:
        return server
    return act(session, server, "starting", STARTS.get(server.status, STARTS[STOPPED]), ACTIVE)


def stop(session: Session, server: Any) -> Any:
    """Shut a VM down gracefully. Nova cuts the power after 60 s."""
    server = _ready(session, server)
    if server.status == STOPPED:
        return server
    return act(session, server, "stopping", {"os-stop": None}, STOPPED)


def restart(session: Session, server: Any, *, hard: bool) -> Any:
    """Reboot a VM. `hard` resets it, which also clears a stuck task."""
    if not hard and (server := _ready(session, server)).status != ACTIVE:
        return start(session, server)
    kind = "HARD" if hard else "SOFT"
    return act(session, server, "restarting", {"reboot": {"type": kind}}, ACTIVE)


def resize(
    session: Session,
    server: Any,
    cores: int,
    memory: int,
    disk: int,
    specs: dict[str, str] | None = None,
) -> Any:
    """Resize a VM; 0 keeps the current value. A rerun finishes an interrupted resize.

    `specs` changes the flavor's extra specs, and "" removes one.
    """
    server = _confirmed(session, _ready(session, server))
    old, cloud = machines.size_of(server), session.cloud
    new = Size(cores or old.cores, memory or old.memory, disk or old.disk)
    if disk and not (server.image or {}).get("id"):
        raise UsageError(f"{server.name} boots from a volume", cure="Use: bob vm disk grow")
    if new.disk < old.disk:
        raise UsageError(
            f"the disk of {server.name} has {old.disk} GiB and cannot shrink",
            cure="Give a larger size.",
        )
    if server.flavor.get("ephemeral") or server.flavor.get("swap"):
        raise UsageError(
            f"the flavor of {server.name} has an ephemeral or swap disk",
            cure="Choose one that has too: openstack server resize --flavor",
        )
    before = server.flavor.get("extra_specs") or {}
    merged = (before | (specs or {})).items()
    after = {key: value for key, value in merged if value or key not in (specs or ())}
    if (new, after) == (old, before):
        return server
    if access.is_admin(cloud):
        rooms, group = room.look(cloud), host_groups.named_in(after)
        room.refuse(new, room.within(rooms, room.groups(cloud), server.project_id, group))
        if session.on_ceph and new.disk > old.disk:
            room.refuse_shared_disk(new.disk - old.disk, rooms)
    flavor = sizes.flavor_for(cloud, new, after)
    if (new := sizes.of_flavor(flavor)) == old and after == before:
        session.warn("no smaller flavor is large enough")
        return server
    more = Size(new.cores - old.cores, new.memory - old.memory, new.disk - old.disk)
    sizes.check_quota(cloud, more)
    body = {"resize": {"flavorRef": flavor.id}}
    return _confirmed(session, act(session, server, "resizing", body, RESIZED))


def bind(session: Session, server: Any, host_group: str) -> Any:
    """Bind a VM to a host group, or to none with "any", by resizing it to such a flavor."""
    old = host_groups.specs(host_groups.named_in(server.flavor.get("extra_specs")))
    return resize(session, server, 0, 0, 0, dict.fromkeys(old, "") | host_groups.specs(host_group))


def move(session: Session, server: Any, host: str, *, cold: bool) -> Any:
    """Migrate a VM, live unless stopped or `cold`. Without `host`, the scheduler chooses."""
    if not access.is_admin(session.cloud):
        raise UsageError("only the operator can move VMs", cure="Ask the operator.")
    server = _confirmed(session, _ready(session, server))
    source = server.compute_host
    if host == source:
        return server
    rooms = room.look(session.cloud)
    targets = [each for each in rooms if each.host != source and host in ("", each.host)]
    if not targets:
        raise UsageError(
            f"there is no host {host!r}" if host else "there is no other host",
            cure=f"Available: {', '.join(each.host for each in rooms)}.",
        )
    group = host_groups.named_in(server.flavor.get("extra_specs"))
    eligible = room.within(targets, room.groups(session.cloud), server.project_id, group)
    room.refuse(machines.size_of(server), eligible)
    if cold or server.status == STOPPED:
        body = {"migrate": {"host": host or None}}
        return _confirmed(session, act(session, server, "migrating", body, RESIZED))
    return live_migrate(session, server, host)


def live_migrate(session: Session, server: Any, host: str) -> Any:
    """Live-migrate a VM and return it.

    Nova also reports an error if a nova-compute fails after the switchover. The target then
    completes the migration, so only its record shows the outcome.
    """
    live = {"os-migrateLive": {"host": host or None, "block_migration": "auto"}}
    earlier = _last_migration(session, server)
    try:
        moved = act(session, server, "live-migrating", live, server.status)
        if moved.compute_host != server.compute_host:
            return moved
        error = Permanent(
            f"the live migration of {server.name} was rolled back",
            cure=f"See why: bob on {server.compute_host} -- journalctl -u nova-compute. "
            "Or add --cold.",
        )
    except Permanent as failed:
        error = failed
    if _outcome(session, server, earlier.id if earlier else 0) != COMPLETED:
        raise error
    moved = settled(session, server, "waiting for")
    if moved.compute_host == server.compute_host or moved.status != server.status:
        raise error
    session.warn(f"the live migration of {server.name} was interrupted, and its target finished it")
    return moved


def _last_migration(session: Session, server: Any) -> Any:
    found = session.cloud.compute.migrations(server_id=server.id, migration_type=LIVE)
    return max(found, key=lambda each: each.id, default=None)


def _outcome(session: Session, server: Any, after: int) -> str:
    """Wait until the live migration that follows ID `after` is resolved; return its status."""

    def resolved() -> str:
        last = _last_migration(session, server)
        if last is None or last.id <= after or not last.dest_compute:
            return FAILED  # no host has accepted it
        return last.status if last.status in RESOLVED else ""

    outcome: str = wait_for(
        lambda: launch.unless_down(resolved),
        what=f"the outcome of the interrupted live migration of {server.name}",
        deadline=OUTCOME_SECONDS,
        interval=0.4,
        longest=3,
        cure="The target's nova-compute records it when it is up. See: bob doctor",
    )
    return outcome


def set_password(session: Session, server: Any, password: str) -> None:
    """Set the password of the image's login user through the guest agent."""
    try:
        request(session, server, {"changePassword": {"adminPass": password}})
    except HttpException as error:
        if error.status_code not in (409, 501):
            raise
        raise Permanent(
            f"cannot set the password of {server.name}: {error.details}",
            cure="The VM has to run qemu-guest-agent. Without it, boot a rescue system and mount "
            f"the disk: openstack server rescue --image IMAGE {server.id}",
        ) from error


def _ready(session: Session, server: Any) -> Any:
    return settled(session, server, "waiting for") if server.task_state else server


def _confirmed(session: Session, server: Any) -> Any:
    if server.status != RESIZED:
        return server
    return act(session, server, "confirming", {"confirmResize": None}, ACTIVE, STOPPED)


def label(session: Session, server: Any, tags: list[str] | None, notes: str | None) -> Any:
    """Replace a VM's tags, except Bob's own, and its notes. None leaves them as they are."""
    nova, path = session.cloud.compute, f"/servers/{server.id}"
    if tags is not None:
        own = [each for each in server.tags or () if each.startswith("bob-")]
        raise_from_response(nova.put(f"{path}/tags", json={"tags": tags + own}))
    if notes is not None:
        raise_from_response(nova.put(path, json={"server": {"description": notes or None}}))
    return server
