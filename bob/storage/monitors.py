"""The steps that keep Ceph's monitors and managers on the cluster's servers."""

from __future__ import annotations

import json
from collections.abc import Sequence

from bob.clients.ceph import Ask, Silent
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.state.view import LEAVING, ClusterView
from bob.storage import files, placement, record
from bob.storage.placement import Add
from bob.waiting import Deadline, wait_for

CEPH = "ceph"  # agent task kind
LOOK_SECONDS = 0.5


def hosts(view: ClusterView) -> list[str]:
    """Return the nodes that take part in Ceph now: those that are alive and not leaving."""
    return [name for name, spec in view.specs.items() if spec.state != LEAVING and view.alive(name)]


class Monitors(Step[OperationContext]):
    """Run a monitor on every server.

    The initial monitors are created together. Later changes go one at a time, each waiting for the
    monitor map to update.
    """

    name = "monitors"
    title = "Run a Ceph monitor on every server, and nowhere else"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        if not record.read(context).founded:
            return needed("there are none")
        try:
            return self._lack(context)
        except Silent as error:
            return needed(error.message)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if not record.read(context).founded:
            self._found(context, deadline)
        while True:
            known, quorum = monitors(context)
            view = context.view()
            change = placement.next_change(view.servers, known, quorum, hosts(view))
            if change is None:
                break
            # Update the record before a removal: the next request finds the monitors through it.
            _note(context, [name for name in known if name != change.node])
            context.say(
                f"{'adding' if isinstance(change, Add) else 'removing'} monitor: {change.node}"
            )
            if isinstance(change, Add):
                self._add(context, change.node, known, deadline)
            else:
                forget_monitor(context, change.node, deadline)
                if change.node in hosts(view):
                    args = {"remove": ["mon", "mgr"]}
                    context.tasks.run(change.node, f"{self.name}-less", CEPH, deadline, args)
        for name in _silent(view, known, quorum):  # its host may have been reinstalled
            self._add(context, name, known, deadline)
        _note(context, monitors(context)[0])
        self.wait_until_done(context, deadline, interval=LOOK_SECONDS)

    def _lack(self, context: OperationContext) -> Probe:
        known, quorum = monitors(context)
        view = context.view()
        up = hosts(view)
        if change := placement.next_change(view.servers, known, quorum, up):
            return needed(f"{change.node} {'has none' if isinstance(change, Add) else 'has one'}")
        if set(record.read(context).mons) != set(known):
            return needed("the recorded monitors differ")
        silent = _silent(view, known, quorum)
        return needed(f"{', '.join(silent)} out of quorum") if silent else DONE

    def _found(self, context: OperationContext, deadline: Deadline) -> None:
        """Bootstrap the first monitors. Any quorum that responds is ours: only we have the keys."""
        view, known = context.view(), record.read(context)
        mgrs = placement.managers(view.servers, zones(view))
        keys = record.keys_of(context, files.users(mgrs))
        for name in known.mons:
            mon = {"fsid": known.fsid, "mons": dict(known.mons)}
            payload = {"keyring": files.keyring(keys, rights=True), "mgr": keys.get(f"mgr.{name}")}
            context.tasks.start(name, self.name, CEPH, {"mon": mon}, json.dumps(payload).encode())
        for name in known.mons:
            context.tasks.wait(name, self.name, deadline)

        def agree() -> bool:
            try:
                return len(monitors(context)[1]) > len(known.mons) // 2
            except Silent:
                return False

        wait_for(agree, what="a monitor quorum", deadline=deadline, interval=LOOK_SECONDS)
        record.change(context, lambda now: now.model_copy(update={"founded": True}))

    def _add(
        self, context: OperationContext, node: str, known: Sequence[str], deadline: Deadline
    ) -> None:
        """Start a monitor on `node` with the current monitor map, and wait until it has joined."""
        # A leftover store records that its monitor was removed, and the new one would exit at once.
        remove = [] if node in known else ["mon"]
        monmap = record.ceph(context).ask(Ask("mon getmap"))[0]
        keys = record.keys_of(context, ["mon."])
        payload = {"keyring": files.keyring(keys, rights=True), "monmap": monmap}
        args = {"mon": {"fsid": record.read(context).fsid}, "remove": remove}
        step = f"{self.name}-{node}"
        context.tasks.run(node, step, CEPH, deadline, args, json.dumps(payload).encode())
        wait_for(
            lambda: node in monitors(context)[0],
            what=f"the monitor on {node}",
            deadline=deadline,
            interval=LOOK_SECONDS,
        )


def _note(context: OperationContext, names: Sequence[str]) -> None:
    mons = addresses(context.view(), names)
    record.change(context, lambda now: now.model_copy(update={"mons": mons}))


def monitors(context: OperationContext) -> tuple[list[str], list[str]]:
    """Return the monitors in the monitor map, and those currently in quorum."""
    found = record.ceph(context).get("quorum_status")
    return [mon["name"] for mon in found["monmap"]["mons"]], found["quorum_names"]


def _silent(view: ClusterView, known: Sequence[str], quorum: Sequence[str]) -> list[str]:
    """Return the monitors that are out of quorum although their server is alive."""
    up = [name for name in hosts(view) if name in view.servers]
    return [name for name in known if name in up and name not in quorum]


def forget_monitor(context: OperationContext, node: str, deadline: Deadline) -> None:
    """Remove a monitor from the map, retrying until it is gone.

    During an election, Ceph reports success but does nothing (measured).
    """

    def gone() -> bool:
        if node not in monitors(context)[0]:
            return True
        record.ceph(context).ask(Ask("mon remove", {"name": node}))
        return False

    wait_for(gone, what=f"{node} out of the monitor map", deadline=deadline, interval=LOOK_SECONDS)


class Managers(Step[OperationContext]):
    """Run two managers. Without any, Ceph still serves I/O but cannot report its state."""

    name = "managers"
    title = "Run two Ceph managers"

    def probe(self, context: OperationContext) -> Probe:
        found = record.ceph(context).get("mgr dump")
        there = {found["active_name"], *(each["name"] for each in found["standbys"])}
        missing = [name for name in self._wanted(context) if name not in there]
        return needed(f"{', '.join(missing)} has none") if missing else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        wanted = self._wanted(context)
        keys = record.keys_of(context, [f"mgr.{name}" for name in wanted])
        record.ceph(context).ask(Ask("auth import", data=files.keyring(keys, rights=True)))
        for name in wanted:
            payload = json.dumps({"mgr": keys[f"mgr.{name}"]}).encode()
            context.tasks.run(name, self.name, CEPH, deadline, {}, payload)
        self.wait_until_done(context, deadline, interval=LOOK_SECONDS)

    def _wanted(self, context: OperationContext) -> tuple[str, ...]:
        view = context.view()
        up = [name for name in view.servers if name in hosts(view)]
        return placement.managers(up, zones(view))


def addresses(view: ClusterView, names: Sequence[str]) -> dict[str, str]:
    """Map each of these nodes to its monitor address."""
    known = {node.name for node in view.cluster.nodes}
    return {name: files.address(view.cluster, name) for name in names if name in known}


def zones(view: ClusterView) -> dict[str, str]:
    """Map each node to its zone."""
    return {node.name: node.zone for node in view.cluster.nodes}
