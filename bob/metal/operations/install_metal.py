"""`bob metal install`: has Nova deploy an image on one machine."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from http import HTTPStatus

from bob.clients.openstack import BARE_METAL, COMPUTE, NETWORK, PLACEMENT, Client, Json
from bob.cloud import defaults
from bob.errors import Permanent
from bob.metal import machines
from bob.metal.provisioning import Clean, Node, OnMachine
from bob.operations.kind import DATA_LOSS, SafetyCheck
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.vms.machines import USER
from bob.waiting import Deadline

FLAVOR = "metal"
OPERATION = "bob-operation"  # metadata by which a new leader finds the server


def _server(context: OperationContext, api: Client) -> Json | None:
    found = api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1, name=context.target)
    return next((e for e in found if e["metadata"].get(OPERATION) == context.operation.id), None)


def _is_schedulable(node: Node) -> bool:
    path = f"/resource_providers/{node.id}/inventories/CUSTOM_{machines.RESOURCE_CLASS.upper()}"
    return (node.api.find(PLACEMENT, path) or {}).get("reserved") == 0 and bool(
        node.api.find(COMPUTE, f"/os-hypervisors/{node.id}")
    )


def _create(context: OperationContext, node: Node) -> None:
    params, admin = context.request.params, node.api
    flavors = [e for e in admin.listed(COMPUTE, "/flavors", "flavors") if e["name"] == FLAVOR]
    networks = admin.listed(NETWORK, "/networks", "networks", name=params["network"], shared=1)
    api = admin.in_project(params["project"])
    if not (api and flavors and networks):
        raise Permanent(f"the project, flavor {FLAVOR} or network {params['network']} is missing")
    key = {"name": defaults.key_name(params["key"]), "public_key": params["key"]}
    api.ask(COMPUTE, "POST", "/os-keypairs", {"keypair": key}, accept=(HTTPStatus.CONFLICT,))
    metadata = {OPERATION: context.operation.id, USER: params["user"], "ha": "no", "backup": "no"}
    server = {
        "name": context.target,
        "flavorRef": flavors[0]["id"],
        "imageRef": params["image"],
        "networks": [{"uuid": networks[0]["id"]}],
        "key_name": key["name"],
        "config_drive": True,
        "hypervisor_hostname": node.id,
        "metadata": metadata,
    }
    api.ask(COMPUTE, "POST", "/servers", {"server": server})


def _cause(node: Node, server: Json) -> str:
    """Return why a deployment failed. Nova hides that, and the cleaning clears `last_error`."""
    since = datetime.fromisoformat(server["created"])
    for each in node.api.ask(BARE_METAL, "GET", f"{node.path}/history")["history"]:
        if each["severity"] == "ERROR" and datetime.fromisoformat(each["created_at"]) >= since:
            return f"Ironic reported: {each['event']}"
    return f"Nova reported: {server.get('fault', {}).get('message')}"


class Deploy(Once):
    """Creates the server, and waits until the machine boots from its disk."""

    name = "deploy"
    title = "Write the image, and boot it"
    timeout = 7200.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node = Node(context, deadline)
        node.refuse_own()
        if _server(context, node.api) is None:
            soon = Node(context, Deadline(600, context.clock))
            soon.wait("Nova offers the machine", lambda: _is_schedulable(node))
            _create(context, node)

        def is_active() -> bool:
            found, server = node.read(), _server(context, node.api) or {}
            context.say(f"{context.target}: {found['provision_state']}")
            if server.get("status") == "ERROR":
                raise Permanent(_cause(node, server))
            return server.get("status") == "ACTIVE"

        node.wait(f"the deployment of {context.target}", is_active)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        api = Node(context, deadline).api
        if (server := _server(context, api)) and server["status"] in ("BUILD", "ERROR"):
            api.delete(COMPUTE, f"/servers/{server['id']}")


class InstallMetal(OnMachine):
    """Installs `image` with the SSH `key`. With `erase`, the machine has not been cleaned yet."""

    name = "install-metal"

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if request.params["erase"]:
            yield SafetyCheck(DATA_LOSS, f"all disks of {request.target} are erased first")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Clean(), Deploy()) if request.params["erase"] else (Deploy(),)


KIND = InstallMetal()
