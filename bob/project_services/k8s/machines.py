"""A cluster's VMs, and what else it has in its project. All calls may be repeated."""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from http import HTTPStatus

from bob.clients.consul import Consul
from bob.clients.openstack import COMPUTE, NETWORK, VOLUME, Json
from bob.daemon.codec import Shelf
from bob.errors import UsageError
from bob.keys import COMPUTE_HOSTS, HA_HOSTS
from bob.project_services.k8s.records import Spec
from bob.project_services.k8s.workers import Vm
from bob.project_services.tenant import Tenant, ipv4
from bob.storage import tiers
from computeha.evacuation.nova import host_name
from computeha.model import Record, Stage
from sidecars.k8s.records import CLUSTER, Worker


def fenced_hosts(consul: Consul) -> dict[str, bool]:
    """Return the fenced hosts, and whether each is only cut off from Ceph."""
    found = Shelf(Record, HA_HOSTS).read(consul.kv.list(HA_HOSTS)).values()
    return {
        e.node: e.cut_off for e in found if e.stage in (Stage.EVACUATING, Stage.FENCED) and e.proof
    }


def volumes(tenant: Tenant, cluster: str) -> list[Json]:
    """List a cluster's Cinder volumes, as an admin."""
    if not tenant.has(VOLUME):
        return []
    query = {
        "all_tenants": "1",
        "project_id": tenant.project,
        "metadata": json.dumps({CLUSTER: cluster}),
    }
    found = tenant.api.listed(VOLUME, "/volumes/detail", "volumes", **query)
    own = tenant.project, cluster
    return [
        e for e in found if (e["os-vol-tenant-attr:tenant_id"], e["metadata"].get(CLUSTER)) == own
    ]


class Machines:
    """One pass's access to Nova and Neutron, as an admin in the project. Raises `BobError`."""

    def __init__(self, tenant: Tenant, consul: Consul, spec: Spec) -> None:
        self._tenant, self._api, self._consul, self._spec = tenant, tenant.api, consul, spec

    def look(self, workers: Sequence[Worker], alive: Collection[str]) -> dict[int, Vm]:
        """Find the workers' VMs. One counts as gone only if Nova says so for its id."""
        before, found = fenced_hosts(self._consul), {}
        listed = self._api.listed(COMPUTE, "/servers/detail", "servers", tags=self._spec.group)
        fenced = dict(before.items() & fenced_hosts(self._consul).items())
        for each in workers:
            own = (
                e
                for e in listed
                if (e["id"] == each.server if each.server else e["name"] == each.name)
            )
            server = min(own, key=lambda e: (e["status"] == "ERROR", e["created"]), default=None)
            if each.server and not server:
                server = (self._api.find(COMPUTE, f"/servers/{each.server}") or {}).get("server")
            if server:
                found[each.number] = self._vm(server, fenced, alive)
        return found

    def _vm(self, server: Json, fenced: Mapping[str, bool], alive: Collection[str]) -> Vm:
        host, task = (
            host_name(server["OS-EXT-SRV-ATTR:host"] or ""),
            server["OS-EXT-STS:task_state"],
        )
        is_up = server.get("host_status") in ("UP", "MAINTENANCE") and host in alive
        # A VM that was migrating may run on its destination.
        is_fenced = host in fenced and not is_up and task != "migrating"
        if is_fenced and fenced[host]:
            attached = {each["id"] for each in server["os-extended-volumes:volumes_attached"]}
            own = (each for each in volumes(self._tenant, self._spec.id) if each["id"] in attached)
            is_fenced = all(tiers.kind_of(tiers.pool_of(each)) == tiers.CEPH for each in own)
        fault = server.get("fault", {}).get("message", "")
        return Vm(
            server["id"], server["status"], host, is_up or not host, is_fenced, task or "", fault
        )

    def _port_name(self, worker: Worker) -> str:
        return f"{self._spec.group}-{worker.number}"

    def _server_groups(self) -> list[Json]:
        found = self._api.listed(COMPUTE, "/os-server-groups", "server_groups")
        return [each for each in found if each["name"] == self._spec.label]

    @cached_property
    def _security_groups(self) -> list[str]:
        """Workers admit their subnet and its pods. Like other VMs, they also join `default`."""
        spec, own = self._spec, self._tenant.ensure("security-groups", self._spec.label)
        known = {each["remote_ip_prefix"] for each in own["security_group_rules"]}
        for each in {spec.network.cidr, spec.pods} - known:
            self._tenant.create(
                "security-group-rules",
                security_group_id=own["id"],
                direction="ingress",
                remote_ip_prefix=each,
            )
        return [each["id"] for each in (own, *self._tenant.own("security-groups", name="default"))]

    @cached_property
    def _server_group(self) -> str:
        """Create the flavor and the group. A strict policy would block drains and replacements."""
        spec, send = self._spec, self._tenant.send
        size = {"vcpus": spec.cores, "ram": spec.memory, "disk": spec.disk}
        flavor = {"id": spec.group, "name": spec.label, "os-flavor-access:is_public": False, **size}
        self._api.ask(
            COMPUTE, "POST", "/flavors", {"flavor": flavor}, accept=(HTTPStatus.CONFLICT,)
        )
        if found := self._server_groups():
            return str(found[0]["id"])
        send(
            COMPUTE,
            "PUT",
            f"os-quota-sets/{spec.project}",
            {"quota_set": {"server_group_members": -1}},
        )
        body = {"server_group": {"name": spec.label, "policy": "soft-anti-affinity"}}
        return str(send(COMPUTE, "POST", "os-server-groups", body)["server_group"]["id"])

    def port(self, worker: Worker) -> tuple[str, str]:
        """Return the id and the address of a worker's port, which also admits its pods."""
        found = self._tenant.ensure(
            "ports",
            self._port_name(worker),
            network_id=self._spec.network.id,
            fixed_ips=[{"subnet_id": self._spec.network.subnet}],
            security_groups=self._security_groups,
            allowed_address_pairs=[{"ip_address": worker.pods}],
        )
        return found["id"], ipv4(found)["ip_address"]

    def create(self, worker: Worker, port: str, user_data: str) -> str:
        """Create a VM. The robot replaces a lost one, so it is neither evacuated nor backed up."""
        from bob.cloud.guest import FINISHED

        metadata = {CLUSTER: self._spec.id, "ha": "off", "backup": "off"}
        if any(e.json()["datapath"] == "netdev" for e in self._consul.kv.list(COMPUTE_HOSTS)):
            metadata[FINISHED] = "yes"
        server = {
            "name": worker.name,
            "flavorRef": self._spec.group,
            "imageRef": worker.disk,
            "networks": [{"port": port}],
            "config_drive": True,
            "user_data": base64.b64encode(user_data.encode()).decode(),
            "metadata": metadata,
            "tags": [self._spec.group],
        }
        body = {"server": server, "os:scheduler_hints": {"group": self._server_group}}
        return str(self._tenant.send(COMPUTE, "POST", "servers", body)["server"]["id"])

    def start(self, vm: Vm) -> None:
        self._tenant.send(COMPUTE, "POST", f"servers/{vm.id}/action", {"os-start": None})

    def delete(self, vm: Vm) -> None:
        self._tenant.send(COMPUTE, "DELETE", f"servers/{vm.id}")

    def release(self, worker: Worker) -> None:
        """Free the volumes and delete the port of a worker whose VM is gone.

        Nova deletes a VM even while Cinder is down, and then leaves its volumes attached.
        """
        if worker.server and self._tenant.has(VOLUME):
            own = {"all_tenants": "1", "instance_id": worker.server}
            for each in self._api.listed(VOLUME, "/attachments", "attachments", **own):
                if each["instance"] == worker.server:
                    self._api.delete(VOLUME, f"/attachments/{each['id']}")
        for each in self._tenant.own("ports", name=self._port_name(worker)):
            self._tenant.delete("ports", each["id"])

    def delete_volumes(self) -> bool:
        """Delete the volumes, except those that other VMs use. Return whether all are gone."""
        found = [
            each for each in volumes(self._tenant, self._spec.id) if each["status"] != "in-use"
        ]
        for each in (e for e in found if e["status"] != "deleting"):
            self._tenant.send(VOLUME, "DELETE", f"volumes/{each['id']}", cascade="true")
        return not found

    def remove(self) -> None:
        """Delete what the workers have shared."""
        for each in self._server_groups():
            self._api.delete(COMPUTE, f"/os-server-groups/{each['id']}")
        self._api.delete(COMPUTE, f"/flavors/{self._spec.group}")
        for each in self._tenant.own("security-groups", name=self._spec.label):
            with suppress(UsageError):  # a member has given it to another VM
                self._tenant.send(NETWORK, "DELETE", f"security-groups/{each['id']}")
