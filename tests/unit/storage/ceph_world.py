"""Ceph in memory, as far as operations on hosts and disks ask it, in the world of the services."""

from __future__ import annotations

import errno
import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from bob.clients.ceph import Ask, CephRefused
from bob.operations.tasks import Tasks
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage.disks import GB
from bob.storage.files import CAPS, TUNED
from bob.storage.record import Host, Osd, Storage
from tests.unit.services.service_world import NODE_NAMES, SERVERS, World

UUIDS = {name: f"00000000-0000-4000-8000-00000000000{n}" for n, name in enumerate(NODE_NAMES)}


class FakeCeph:
    """Disk N is that of the Nth node. A disk can be destroyed after two questions whether."""

    def __init__(self) -> None:
        self.up = dict.fromkeys(range(len(NODE_NAMES)), True)
        self.uuids = {number: UUIDS[name] for number, name in enumerate(NODE_NAMES)}
        self.mons = [*SERVERS]
        self.flags: dict[str, list[str]] = {}
        self.caps = {user: dict(caps) for user, caps in CAPS.items()}
        self.busy = 2
        self.safe = True
        self.pools: list[dict[str, Any]] = []
        self.ignores = 1  # so many removals of a monitor have no effect
        self.said: list[str] = []
        self.limit = 0.94999998807907104  # as Ceph writes it

    def ask(self, *commands: Ask) -> tuple[str, ...]:
        return tuple(map(self._answered, commands))

    def _answered(self, ask: Ask) -> str:
        try:
            return json.dumps(self._answer(ask.prefix, ask.args))
        except CephRefused:
            if ask.may_fail:
                return ""
            raise

    def get(self, prefix: str, **args: Any) -> Any:
        return json.loads(self.ask(Ask(prefix, args))[0])

    def _answer(self, prefix: str, args: Mapping[str, Any]) -> Any:
        self.said.append(prefix)
        match prefix:
            case "osd safe-to-destroy":
                safe, self.busy = self.safe and not self.busy, max(self.busy - 1, 0)
                return {"safe_to_destroy": [int(number) for number in args["ids"] if safe]}
            case "osd crush dump":
                return {"devices": [{"id": number, "class": "ssd"} for number in self.up]}
            case "osd pool create":
                self.pools.append(
                    {"pool_name": args["pool"], "crush_rule": args["rule"],
                     "pg_num_target": args["pg_num"], "application_metadata": {"rbd": {}}}
                )  # fmt: skip
            case "osd crush rule dump":
                rules = [pool["crush_rule"] for pool in self.pools]
                return [{"rule_id": rule, "rule_name": rule} for rule in rules]
            case "config dump":
                return [{"section": who, "name": n} for who, names in TUNED.items() for n in names]
            case "osd df":
                return {"nodes": [{"id": number, "kb": 100, "kb_used": 1} for number in self.up]}
            case "osd ok-to-stop" if self.busy:
                self.busy -= 1
                raise CephRefused("not yet", errno.EBUSY)
            case "osd set-group":
                self.flags = {host: [args["flags"]] for host in args["who"]}
            case "osd unset-group":
                self.flags = {}
            case "osd purge-actual":
                del self.up[args["id"]]
            case "osd new":
                number = max(self.up, default=-1) + 1
                self.up[number], self.uuids[number] = True, args["uuid"]
                return {"osdid": number}
            case "mon remove" if self.ignores:
                self.ignores -= 1
            case "mon remove":
                self.mons.remove(args["name"])
            case "quorum_status":
                return {"monmap": {"mons": [{"name": m} for m in self.mons]},
                        "quorum_names": self.mons}  # fmt: skip
            case "osd dump":
                osds = [
                    {"osd": n, "uuid": self.uuids[n], "up": int(up), "in": 1, "up_from": 5}
                    for n, up in self.up.items()
                ]
                return {"osds": osds, "pools": self.pools, "crush_node_flags": self.flags,
                        "full_ratio": self.limit}  # fmt: skip
            case "osd set-full-ratio":
                self.limit = args["ratio"]
            case "status":
                clean = [{"state_name": "active+clean", "count": 1}]
                return {
                    "osdmap": {"num_up_osds": len(self.up)},
                    "pgmap": {"num_pgs": 1, "pgs_by_state": clean},
                    "health": {"status": "HEALTH_OK", "checks": {}},
                }
            case "df":
                return {"stats": {"total_bytes": 1, "total_used_raw_bytes": 0}, "pools": []}
            case "auth ls":
                return {"auth_dump": [{"entity": k, "caps": e} for k, e in self.caps.items()]}
            case "auth caps":
                words = args["caps"]
                self.caps[args["entity"]] = dict(zip(words[::2], words[1::2], strict=True))
            case "mgr dump":
                return {"active_name": "n1", "standbys": []}
        return {}


class StorageWorld(World):
    """Four nodes with a disk each. `tasks` are those that agents were given."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        super().__init__()
        self.ceph = FakeCeph()
        self.tasks: list[tuple[str, str, Mapping[str, Any]]] = []
        known = Storage(
            founded=True,
            ready=True,
            mons=dict.fromkeys(SERVERS, "10.101.0.11"),
            hosts={name: Host(memory=GB) for name in NODE_NAMES},
            osds={
                UUIDS[name]: Osd(node=name, disk="file:10GB", size=10 * GB, id=number)
                for number, name in enumerate(NODE_NAMES)
            },
        )
        self.consul.kv.put(record.RECORD, known.model_dump_json())
        patch.setattr(record, "ceph", lambda context: self.ceph)

        self.told = told = {"lost": [], "disks": []}

        def run(_: Tasks, node: str, step: str, kind: str, *more: Any) -> dict[str, Any]:
            args = next((a for a in more if isinstance(a, dict)), {})
            self.tasks.append((node, kind, args))
            if "mon" in args and node not in self.ceph.mons:
                self.ceph.mons.append(node)
            return told

        patch.setattr(Tasks, "run", run)
        patch.setattr(Tasks, "start", run)
        patch.setattr(Tasks, "wait", lambda *_: told)

    def osd_tasks(self) -> list[str]:
        """What agents were told to do with OSDs."""
        asked = (verb for _, kind, args in self.tasks if kind == "osds" for verb in args)
        return [verb for verb in asked if verb != "seconds"]

    def view(self) -> ClusterView:
        entry = self.consul.kv.get(record.RECORD)
        return replace(super().view(), storage={"ceph": entry.json()} if entry else {})

    @property
    def storage(self) -> Storage:
        entry = self.consul.kv.get(record.RECORD)
        assert entry is not None
        return Storage.model_validate_json(entry.value)
