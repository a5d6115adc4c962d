"""Keeps an NFS gateway for each project with shares."""

from __future__ import annotations

import errno
import json
import secrets
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace

from bob.clients.ceph import Ask, Ceph, CephRefused
from bob.clients.consul import Consul
from bob.clients.openstack import VOLUME, Client, Json
from bob.errors import DeadlinePassed, Temporary
from bob.machine.programs import attempt
from bob.project_services.netns import sense
from bob.project_services.netns.ports import Ports
from bob.project_services.shares import decide, shares
from bob.project_services.shares.addresses import Addresses
from bob.project_services.tenant import Tenant, ipv4
from bob.state.cluster_records import ClusterRecords
from bob.storage import clients, record
from bob.storage.optional import FILE_SYSTEM
from healthcheck.findings import Finding
from sidecars.netns.records import GROUPS, NFS, Group

PREFIX = f"{NFS}-"
AUDIT_SECONDS, EVICT_SECONDS = 60.0, 20.0


class Gateways:
    """The robot's side of `shares`. It removes nothing after a failed read."""

    def __init__(self, consul: Consul, store: ClusterRecords) -> None:
        self._consul, self._store = consul, store
        self._subvolumes: dict[str, Json] = {}
        self._private: dict[tuple[str, str], list[str]] = {}
        self._names: dict[str, str] = {}
        self._granted: dict[str, object] = {}
        self._addresses, self._due = Addresses(), 0.0

    def sync(self, api: Client, ceph: Ceph) -> list[Finding]:
        """Reconcile all gateways, and return what is wrong with shares. Raises `BobError`."""
        cloud, now, owned = Tenant(api, ""), time.monotonic(), defaultdict[str, list[Json]](list)
        every = shares.volumes(cloud)
        ready = [e for e in every if e["status"] != "creating"]
        ready = [e for e in ready if e["status"] != "error" or shares.EXPORT in e["metadata"]]
        for each in ready:
            owned[each[shares.OWNER]].append(each)
        if now >= self._due:
            self._subvolumes, self._private, self._names = {}, {}, {}
            self._addresses.retry()
            self._granted = {
                e["entity"]: (e["key"], e["caps"]) for e in ceph.get("auth ls")["auth_dump"]
            }
            self._due = now + AUDIT_SECONDS
            _retry_deletions(api, every)
        with suppress(Temporary, CephRefused):  # known exports stay while CephFS is down
            self._inspect(ceph, [e["id"] for e in ready if e["id"] not in self._subvolumes])
        ports = self._addresses.ports(cloud, {each[shares.OWNER] for each in every}, now)
        old = {e.key: Group.parse(e.value) for e in self._consul.kv.list(GROUPS + PREFIX)}
        keys, served = {group.project: key for key, group in old.items()}, set()
        for project, volumes in owned.items():
            key, own = keys.get(project, ""), ports[project]
            if key:
                group = old[key]
            elif own:
                key, group = GROUPS + PREFIX + own[0]["id"], _new_group(own[0])
            else:
                continue
            in_use = any(each["status"] != "deleting" for each in volumes)
            if not (address := self._addresses.ensure(api, group, own, in_use=in_use)):
                continue
            if address.reserved:
                served.add(project)
            config = decide.exporting(group.config, volumes, self._subvolumes)
            if config["exports"]:
                old.pop(key, None)
                allowed = self._clients(Tenant(api, project), address.network)
                group = replace(group, config=config | {"clients": allowed})
                self._publish(ceph, key, group)
                self._announce(api, key.removeprefix(GROUPS), group, volumes)
        for key, group in old.items():
            ceph.ask(Ask("auth rm", {"entity": f"client.{group.config['user']}"}, may_fail=True))
            _evict(group.config["user"])
            self._store.put(key, None)
        return [
            decide.finding(each, self._name(api, each[shares.OWNER]), fault)
            for each in ready
            if (fault := decide.fault(each, self._subvolumes.get(each["id"]), served))
        ]

    def _name(self, api: Client, project: str) -> str:
        if project not in self._names:
            self._names[project] = Ports(api).project_name(project)
        return self._names[project]

    def _inspect(self, ceph: Ceph, idents: list[str]) -> None:
        place = {"vol_name": FILE_SYSTEM}
        asked = {e: Ask("fs subvolume info", place | {"sub_name": e}, manager=True) for e in idents}
        answers = ceph.ask(*(replace(e, may_fail=True) for e in asked.values())) if asked else ()
        for ident, answer in zip(idents, answers, strict=True):
            try:
                self._subvolumes[ident] = json.loads(answer or ceph.ask(asked[ident])[0])
            except CephRefused as error:
                if error.code != errno.ENOENT or ident not in error.message:
                    raise
                self._subvolumes[ident] = {}

    def _clients(self, tenant: Tenant, network: str) -> list[str]:
        """Return the project's private subnets or, on a network with others, its VMs' addresses."""
        if (key := (tenant.project, network)) not in self._private:
            own = {e["id"] for e in tenant.own("networks") if e["provider:network_type"] == "vxlan"}
            own -= {each["object_id"] for each in tenant.visible("rbac-policies")}
            subnets = tenant.own("subnets", ip_version="4") if network in own else ()
            self._private[key] = sorted(e["cidr"] for e in subnets if e["network_id"] in own)
        return self._private[key] or sorted(
            ipv4(each)["ip_address"]
            for each in tenant.own("ports", network_id=network)
            if ipv4(each) and each["device_owner"].startswith("compute:")
        )

    def _publish(self, ceph: Ceph, key: str, group: Group) -> None:
        user = f"client.{group.config['user']}"
        if user not in self._granted:
            # Rebuilt monitors refuse a Ganesha that outlived the old ones. A new key restarts it.
            group = replace(group, config=group.config | {"key": record.new_key()})
        rights = group.config["key"], decide.caps(group.config)
        if self._granted.get(user) != rights:
            ceph.ask(clients.granting(user, *rights))
            self._granted[user] = rights
        self._store.put(key, group.dump())

    def _announce(self, api: Client, name: str, group: Group, volumes: list[Json]) -> None:
        """Tell each share's owner where to mount it, once that works."""
        for each in (e for e in volumes if e["id"] in group.config["exports"]):
            export = f"{group.vip}:/{group.config['exports'][each['id']]['name']}"
            if each["metadata"].get(shares.EXPORT) != export and any(
                state.health.get(each["id"])
                for state in sense.status(self._consul).of(name).values()
            ):
                body = {"metadata": {shares.EXPORT: export}}
                api.ask(VOLUME, "POST", f"/volumes/{each['id']}/metadata", body, accept=(400, 404))


def _retry_deletions(api: Client, volumes: list[Json]) -> None:
    """Finish deletions that failed while CephFS was down. Cinder lets only an admin repeat one."""
    for each in volumes:
        if (each["status"], each["metadata"].get("delete")) == ("error_deleting", "yes"):
            path = f"/volumes/{each['id']}/action"
            api.ask(VOLUME, "POST", path, {"os-force_delete": {}}, accept=(400, 404))


def _evict(user: str) -> None:
    """End a removed gateway's sessions. A new MDS would wait five minutes for their reclaim."""
    words = "ceph", "tell", f"mds.{FILE_SYSTEM}:0", "client", "evict", f"auth_name={user}"
    with suppress(DeadlinePassed):  # CephFS is down, and the sessions expire
        attempt(*words, seconds=EVICT_SECONDS)


def _new_group(port: Json) -> Group:
    own, user = ipv4(port), PREFIX + secrets.token_hex(8)
    place = port["project_id"], own["subnet_id"], own["ip_address"], secrets.token_urlsafe(6)
    return Group(
        NFS,
        "NFS gateway",
        *place,
        {"user": user, "exports": {}, "last": 0},
    )
