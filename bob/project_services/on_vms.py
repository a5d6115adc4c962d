"""Port forwarding and limits as the VM commands use them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from bob.cloud import access
from bob.cloud.connection import light_client
from bob.errors import BobError, UsageError
from bob.project_services import features, forwarding
from bob.project_services.forwarding import SSH, Mapping
from bob.project_services.tenant import Tenant, ipv4
from bob.vms import actions, firewall
from bob.vms.launch import LaunchRequest
from bob.vms.machines import Machine
from bob.vms.rules import Rule
from bob.vms.session import Session

POLICIES = "qos/policies"
IOPS, THROUGHPUT = "quota:disk_total_iops_sec", "quota:disk_total_bytes_sec"


def tenant_of(session: Session, project: str | None = None) -> Tenant:
    """Return access to a project, by default the session's own."""
    project = str(session.cloud.current_project_id) if project is None else project
    return Tenant(light_client(session.cloud), project, session.say)


def forward(session: Session, server: Any, ports: str, release: bool) -> None:
    """Forward ports to a VM, and open those that its firewall admits from no network."""
    tenant, wanted = tenant_of(session), forwarding.parse(ports)
    forwarding.add(tenant, server.id, wanted, release=release)
    groups = {
        e
        for port in tenant.ports
        if port["device_id"] == server.id
        for e in port["security_groups"]
    }
    found = (
        Rule.of(e)
        for each in groups
        for e in tenant.get("security-groups", each)["security_group_rules"]
    )
    allowed = [each for each in found if each]
    asked = (Rule(each.protocol, each.inside, each.inside, "") for each in wanted)
    if groups and (
        closed := [e.ports for e in asked if not any(rule.overlaps(e) for rule in allowed)]
    ):
        firewall.open_ports(session, server, ",".join(closed), "")
    for each in forwarding.of_vm(tenant, server.id):
        session.say(f"{each.address}:{each.outside} is forwarded to {each.inside}/{each.protocol}")


def unforward(session: Session, server: Any, ports: str) -> None:
    """Stop forwarding ports to a VM."""
    forwarding.remove(tenant_of(session), server.id, forwarding.parse(ports))


def reachable(session: Session, machine: Machine) -> Machine:
    """Return a VM with the outside address and port that are forwarded to its SSH, if any."""
    with suppress(BobError):  # most VMs can be reached without Neutron
        for each in forwarding.of_vm(tenant_of(session, machine.project), machine.id):
            if (each.inside, each.protocol) == (SSH, "tcp"):
                return replace(machine, address=each.address, ssh_port=each.outside)
    return machine


def sharing(
    session: Session, request: LaunchRequest
) -> tuple[LaunchRequest, Callable[[Machine], Machine]]:
    """Return a launch without floating IPs, and a function that forwards a new VM's open ports."""
    tenant, (nic,) = tenant_of(session), request.nics
    tenant.require(features.FORWARDING)
    near = (ipv4(e)["subnet_id"] for e in tenant.interfaces() if e["network_id"] == nic.network.id)
    if not (router := tenant.uplink(next(near, ""))):
        cure = "Launch it as a member of a project, or leave out --shared-ip."
        raise UsageError(f"{nic.network.name} is not behind a project's router", cure=cure)
    if not forwarding.shared_ip(tenant, router):
        tenant.floating_ip(router, forwarding.SHARED)

    def connect(machine: Machine) -> Machine:
        forwarding.add(
            tenant_of(session), machine.id, [Mapping(0, e) for e in (SSH, *request.ports)]
        )
        return reachable(session, machine)

    return replace(
        request, nics=(replace(nic, network=replace(nic.network, external="")),)
    ), connect


def limit(
    session: Session, server: Any, bandwidth: int | None, iops: int | None, throughput: int | None
) -> None:
    """Limit each NIC (Mbit/s) and each disk (IOPS, MB/s). 0 lifts a limit, and None keeps it."""
    if not access.is_admin(session.cloud):
        raise UsageError("only the operator can set limits")
    if bandwidth is not None:
        tenant = tenant_of(session)
        tenant.require(features.QOS)
        policy = _policy(tenant, bandwidth) if bandwidth else None
        for port in tenant.visible("ports", device_id=server.id):
            tenant.update("ports", port["id"], qos_policy_id=policy)
    wanted = {IOPS: iops, THROUGHPUT: throughput and throughput * 10**6}
    if specs := {key: str(value or "") for key, value in wanted.items() if value is not None}:
        actions.resize(session, server, 0, 0, 0, specs)


def _policy(tenant: Tenant, megabits: int) -> str:
    """Find or create a policy. It is the admin's own, so no member can take it off a port."""
    policy = tenant.ensure(POLICIES, f"bob-{megabits}-mbit")
    # TCP stays far below a policer's rate unless it may burst.
    rule = {"max_kbps": 1000 * megabits, "max_burst_kbps": 800 * megabits}
    for direction in {"ingress", "egress"} - {each.get("direction") for each in policy["rules"]}:
        tenant.create(
            f"{POLICIES}/{policy['id']}/bandwidth_limit_rules", direction=direction, **rule
        )
    return str(policy["id"])


def limits(session: Session, server: Any) -> dict[str, int]:
    """Return a VM's limits in the units of `limit`. A member cannot read the bandwidth."""
    tenant, specs = tenant_of(session), server.flavor.get("extra_specs") or {}
    used = {each.get("qos_policy_id") for each in tenant.visible("ports", device_id=server.id)} - {
        None
    }
    policies = [each for each in tenant.visible(POLICIES) if each["id"] in used] if used else []
    rates = (rule.get("max_kbps", 0) // 1000 for each in policies for rule in each["rules"])
    return {
        "bandwidth": max(rates, default=0),
        "iops": int(specs.get(IOPS, 0)),
        "throughput": int(specs.get(THROUGHPUT, 0)) // 10**6,
    }
