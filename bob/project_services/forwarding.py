"""Port forwarding, by which a project's VMs share one floating IP."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace

from bob.clients.openstack import Json
from bob.errors import UsageError
from bob.project_services import features
from bob.project_services.tenant import Tenant, ipv4
from bob.vms.rules import LAST_PORT

SHARED = "Shared by bob vm forward"
SSH, FIRST_SPARE, MOST = 22, 2201, 200


@dataclass(frozen=True)
class Mapping:
    """A port as users write it. The `outside` port is 0 if Bob is to choose it."""

    outside: int
    inside: int
    protocol: str = "tcp"


@dataclass(frozen=True)
class Forward:
    """A forwarded port, or a range of `count` ports. `port` is the id of the VM's NIC."""

    id: str
    floating_ip: str
    address: str
    outside: int
    inside: int
    count: int
    protocol: str
    port: str

    def takes(self, outside: int, protocol: str) -> bool:
        return protocol == self.protocol and 0 <= outside - self.outside < self.count


def parse(text: str) -> list[Mapping]:
    """Parse a list like "22, 8080:80, 53/udp". Raises `UsageError`."""
    found = []
    for word in text.lower().replace(",", " ").split() or [""]:
        parts = re.fullmatch(r"(?:([0-9]{1,5}):)?([0-9]{1,5})(?:/(tcp|udp))?", word)
        if not parts or not all(0 < int(each or 1) <= LAST_PORT for each in parts.group(1, 2)):
            cure = "Write 22, 53/udp, or OUTSIDE:INSIDE like 8080:80."
            raise UsageError(f"{word!r} is not a port", cure=cure)
        found.append(Mapping(int(parts[1] or 0), int(parts[2]), parts[3] or "tcp"))
    return found


def of(floating: Iterable[Json]) -> list[Forward]:
    """Return the forwarded ports of floating IPs."""
    found = []
    for address in floating:
        for each in address.get("port_forwardings", ()):
            outside, inside = (
                [*map(int, str(each.get(f"{side}_port") or each[f"{side}_port_range"]).split(":"))]
                for side in ("external", "internal")
            )
            place = each["id"], address["id"], address["floating_ip_address"]
            ports = outside[0], inside[0], outside[-1] - outside[0] + 1
            found.append(Forward(*place, *ports, each["protocol"], each["internal_port_id"]))
    return sorted(found, key=lambda each: (each.address, each.outside))


def choose(wanted: Sequence[Mapping], known: Sequence[Forward], port: str) -> list[Mapping]:
    """Return the mappings that a NIC still lacks, each with a free outside port. Pure."""
    taken, new = list(known), []
    for each in sorted(wanted, key=lambda mapping: not mapping.outside):
        same = [
            e for e in taken if (e.port, e.inside, e.protocol) == (port, each.inside, each.protocol)
        ]
        if same and each.outside in (0, same[0].outside):
            continue
        if same:
            what = f"port {each.inside} is already forwarded from {same[0].outside}"
            raise UsageError(what, cure="Remove that first: bob vm unforward")
        spare = [each.inside] * (each.inside != SSH) + [*range(FIRST_SPARE, FIRST_SPARE + 2 * MOST)]
        free = (
            n
            for n in ([each.outside] if each.outside else spare)
            if not any(e.takes(n, each.protocol) for e in taken)
        )
        if not (outside := next(free, 0)):
            what = f"the outside port {each.outside or each.inside}/{each.protocol} is in use"
            raise UsageError(what, cure="Choose another one, or leave the choice to Bob.")
        taken.append(Forward("", "", "", outside, each.inside, 1, each.protocol, port))
        new.append(replace(each, outside=outside))
    if new and len(taken) > MOST:
        raise UsageError(f"an address can forward {MOST} ports", cure="Remove some first.")
    return new


def shared_ip(tenant: Tenant, router: Json) -> Json | None:
    """Return the floating IP that a router's VMs share."""
    for each in tenant.own(
        "floatingips", floating_network_id=router["external_gateway_info"]["network_id"]
    ):
        if (each["description"], each["port_id"]) == (SHARED, None) and each["router_id"] in (
            None,
            router["id"],
        ):
            return each
    return None


def add(tenant: Tenant, vm: str, wanted: Sequence[Mapping], *, release: bool = False) -> None:
    """Forward ports to a VM. With `release`, it gives up its own floating IP, and keeps SSH."""
    tenant.require(features.FORWARDING)
    nics = ((e, tenant.uplink(ipv4(e)["subnet_id"])) for e in tenant.ports if e["device_id"] == vm)
    port, router = next((pair for pair in nics if pair[1]), ({}, None))
    if not router:
        raise UsageError("the VM is not behind a project's router", cure="Use: bob vm open")
    own = next(iter(tenant.own("floatingips", port_id=port["id"])), None)
    if own and not release:
        what = f"the VM has an outside address of its own, {own['floating_ip_address']}"
        raise UsageError(what, cure="Use bob vm open, or give that address up with --release.")
    shared = shared_ip(tenant, router)
    new = choose(
        [*wanted, *[Mapping(0, SSH)] * bool(own)], of([shared] if shared else []), port["id"]
    )
    with ExitStack() as undo:
        if own:  # the first VM's address becomes the shared one, which needs no more quota
            undo.callback(
                tenant.update,
                "floatingips",
                own["id"],
                port_id=port["id"],
                description=own["description"],
            )
            freed = tenant.update(
                "floatingips",
                own["id"],
                port_id=None,
                description=own["description"] if shared else SHARED,
            )
            shared = shared or freed
        if not shared:
            shared = tenant.floating_ip(router, SHARED)
            undo.callback(tenant.delete, "floatingips", shared["id"])
        path = f"floatingips/{shared['id']}/port_forwardings"
        target = {"internal_port_id": port["id"], "internal_ip_address": ipv4(port)["ip_address"]}
        for each in new:
            made = tenant.create(
                path,
                **target,
                protocol=each.protocol,
                external_port=each.outside,
                internal_port=each.inside,
            )
            undo.callback(tenant.delete, path, made["id"])
        undo.pop_all()
    if own and own["id"] != shared["id"]:
        tenant.delete("floatingips", own["id"])


def of_vm(tenant: Tenant, vm: str) -> list[Forward]:
    """Return the ports that are forwarded to a VM."""
    found = of(tenant.own("floatingips"))
    nics = {each["id"] for each in tenant.visible("ports", device_id=vm)} if found else ()
    return [each for each in found if each.port in nics]


def remove(tenant: Tenant, vm: str, doomed: Sequence[Mapping]) -> None:
    """Stop forwarding to these ports of a VM. The floating IP goes with its last port."""
    known = {(each.inside, each.protocol): each for each in of_vm(tenant, vm)}
    for each in doomed:
        if (each.inside, each.protocol) not in known:
            cure = "Name the VM's own port. See: bob vm forward NAME"
            raise UsageError(f"port {each.inside}/{each.protocol} is not forwarded", cure=cure)
    for found in {known[each.inside, each.protocol] for each in doomed}:
        tenant.delete(f"floatingips/{found.floating_ip}/port_forwardings", found.id)
        left = tenant.get("floatingips", found.floating_ip)
        if left["description"] == SHARED and not left["port_forwardings"]:
            tenant.delete("floatingips", found.floating_ip)
