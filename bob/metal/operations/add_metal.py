"""`bob metal add`: enrolls and inspects a machine. It writes nothing to the machine's disks."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import asdict

from bob.clients.openstack import BARE_METAL
from bob.errors import GuardRefused, Permanent, UsageError
from bob.keys import METAL_PASSWORDS
from bob.metal import bmc, machines
from bob.metal.provisioning import Node, OnMachine
from bob.operations.kind import SafetyCheck
from bob.operations.once import Once, await_task, start_task
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline
from computeha.bmc.power import owners
from computeha.bmc.session import Account, Session, program

TASK = "bmc-guid"


def _password_key(context: OperationContext) -> str:
    return f"{METAL_PASSWORDS}{context.request.params['id']}"


def _password(context: OperationContext) -> str:
    if (entry := context.consul.kv.get(_password_key(context), consistent=True)) is None:
        raise Permanent("the BMC's password is no longer stored")
    return entry.value.decode()


class Identify(Once):
    """Refuses a machine that is running, or that has the GUID or a MAC address of a node."""

    name = "identify"
    title = "Check that it is off, and not a node of this cluster"
    timeout = 120.0
    request_left_traces = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params, view, guid = context.request.params, context.view(), ""
        login = asdict(bmc.parse(params["bmc"])) | {"fingerprint": params["fingerprint"]}
        with closing(Session(program())) as session:
            session.login(Account(**login, password=_password(context)))
            is_off = session.ask("status") == "off"
            with suppress(Permanent):  # not every BMC has one
                guid = session.ask("guid")
        hosts = list(filter(view.alive, view.specs))
        for host in hosts:
            start_task(context, host, TASK, seconds=self.timeout)
        told = {host: await_task(context, host, TASK, deadline) for host in hosts}
        own = [host for host, each in told.items() if params["mac"] in each.get("macs", ())]
        if guid and not is_off:  # some boards share a GUID, but a live node is never off
            own += owners(guid, {host: each["guid"] for host, each in told.items()})
        if own:
            raise Permanent(f"the BMC or MAC address belongs to the node {own[0]} of this cluster")
        if not is_off:
            raise Permanent("the machine is running; power it off if it is no longer in use")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(_password_key(context), None)


class Enroll(Once):
    """Creates the node with its PXE port, and has Ironic test the BMC."""

    name = "enroll"
    title = "Enroll it in Ironic"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node, params = Node(context, deadline), context.request.params
        api, place = node.api, bmc.parse(params["bmc"])
        if api.find(BARE_METAL, node.path) is None:
            secrets = _password(context), params["fingerprint"], params["cipher_suite"]
            body = {
                "uuid": node.id,
                "name": context.target,
                "driver": place.protocol,
                "driver_info": place.driver_info(*secrets),
                "boot_interface": "ipxe",
                "inspect_interface": "agent",
                "resource_class": machines.RESOURCE_CLASS,
                "properties": {"capabilities": f"boot_mode:{params['firmware']}"},
            }
            api.ask(BARE_METAL, "POST", "/nodes", body)
        context.records.put(_password_key(context), None)
        if not api.listed(BARE_METAL, f"{node.path}/ports", "ports"):
            api.ask(BARE_METAL, "POST", "/ports", {"node_uuid": node.id, "address": params["mac"]})
        if node.settled()["provision_state"] == machines.ENROLL:
            node.provision("manage", machines.MANAGEABLE)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        Node(context, deadline).forget()


class Inspect(Once):
    """Boots Ironic's agent on the machine, and records its hardware."""

    name = "inspect"
    title = "Boot it from the network, and inspect its hardware"
    timeout = 2400.0  # Ironic gives up after half an hour

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node = Node(context, deadline)
        if not node.settled()["inspection_finished_at"]:
            node.provision("inspect", machines.MANAGEABLE)
        found = node.api.ask(BARE_METAL, "GET", f"{node.path}/inventory")["inventory"]
        place, summary = f"/extra/{machines.HARDWARE}", machines.hardware_of(found)
        node.change("PATCH", "", [{"op": "add", "path": place, "value": summary}])

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        node = Node(context, deadline)
        if node.api.find(BARE_METAL, node.path) is None:
            return
        node.wait("the boot", lambda: node.read()["provision_state"] != "inspecting")
        if node.read()["provision_state"] == "inspect wait":
            node.change("PUT", "/states/provision", {"target": "abort"})
        node.change("PUT", "/states/power", {"target": "power off"})


class AddMetal(OnMachine):
    """Adds a machine. Its BMC password is in `METAL_PASSWORDS` until Ironic has it."""

    name = "add-metal"

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if own := bmc.parse(request.params["bmc"]).node_in(view.cluster):
            cure = f"To use it as bare metal, remove it first: bob remove-node {own}"
            raise GuardRefused(f"this BMC belongs to the node {own} of this cluster", cure=cure)
        if view.services.get(machines.SERVICE, {}).get("release", "") in ("", "zed"):
            raise UsageError("inspection needs OpenStack Epoxy", cure="Run: bob upgrade cloud")

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if down := [each.name for each in view.cluster.nodes if not view.alive(each.name)]:
            reason = f"Bob cannot prove that this is not {' or '.join(down)}, which is down"
            yield SafetyCheck("node-down", reason, "Bring it back, or remove it.")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return Identify(), Enroll(), Inspect()


KIND = AddMetal()
