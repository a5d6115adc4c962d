"""Maps another cloud's projects, VMs and networks onto this cloud. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address, ip_network

from bob.backups.catalog import VM, Backup
from bob.clients.openstack import Json
from bob.errors import UsageError

PHYSICAL = "provider:physical_network"


def project_of(tenancy: Json, ident: str) -> Json:
    """Look up a source project, or return a placeholder: older backups record only its id."""
    unknown = {"id": ident, "name": f"imported-{ident[:8]}", "domain": "Default"}
    return dict(tenancy.get("projects", {}).get(ident, unknown))


def select(
    backups: Sequence[Backup],
    tenancy: Json,
    projects: Collection[str],
    first: Sequence[str],
    skip: Collection[str],
) -> list[Backup]:
    """Filter and order the backups: `first`, the other VMs, the volumes. Raises `UsageError`."""

    def owners(backup: Backup) -> set[str]:
        project = project_of(tenancy, backup.project)
        return {backup.project, project["name"], f"{project['domain']}/{project['name']}"}

    def rank(backup: Backup) -> tuple[int, bool, int]:
        named = (n for n, each in enumerate(first) if each in (backup.name, backup.subject))
        return next(named, len(first)), backup.kind != VM, backup.stored

    for name in projects:
        if not any(name in owners(each) for each in backups):
            known = sorted({project_of(tenancy, each.project)["name"] for each in backups})
            raise UsageError(f"the backups have no project {name!r}, only: {', '.join(known)}")
    chosen = [each for each in backups if not projects or owners(each) & {*projects}]
    for name in (*first, *skip):
        if not any(name in (each.name, each.subject) for each in chosen):
            raise UsageError(f"the backups to import have no VM or volume {name!r}")
    return sorted((each for each in chosen if not {each.name, each.subject} & {*skip}), key=rank)


def used_networks(descriptions: Iterable[Json], tenancy: Json) -> dict[str, Json]:
    """Collect the source networks of the VMs' ports and floating IPs, by id.

    A network missing from the cluster backup is treated as physical, and takes its name from the
    VM's description.
    """
    known, found = tenancy.get("networks", {}), dict[str, Json]()
    for description in descriptions:
        addresses = description["server"]["addresses"].items()
        names = {a["OS-EXT-IPS-MAC:mac_addr"]: name for name, own in addresses for a in own}
        for port in description["ports"]:
            floating = {each["floating_network_id"]: "" for each in port["floating"]}
            for ident, name in (
                floating | {port["network_id"]: names.get(port["mac_address"])}
            ).items():
                unknown = {"id": ident, "name": name or ident, PHYSICAL: "unknown"}
                if ident not in found or found[ident]["name"] == ident:
                    found[ident] = known.get(ident, unknown)
    return found


def gateways(network: Json) -> Iterator[str]:
    """Yield the ids of the external networks of a network's routers."""
    for subnet in network.get("subnets", ()):
        if info := subnet.get("router", {}).get("external_gateway_info"):
            yield info["network_id"]


def match_networks(
    used: Mapping[str, Json], tenancy: Json, here: Mapping[str, Json], given: Mapping[str, str]
) -> dict[str, Json]:
    """Map source network ids to this cloud's networks. Raises `UsageError`.

    `given` holds explicit mappings by name or id; other physical networks are matched by name. The
    caller must create any `used` network that is missing from the result.
    """
    known = tenancy.get("networks", {}) | dict(used)
    found: dict[str, Json] = {}
    for old, new in given.items():
        matches = [each for each in here.values() if new in (each["name"], each["id"])]
        if len(matches) != 1:
            raise UsageError(f"--network {old}={new}: this cloud has {len(matches)} such networks")
        if not (olds := [key for key, each in known.items() if old in (key, each["name"])]):
            raise UsageError(f"--network {old}={new}: the backups have no network {old!r}")
        found |= dict.fromkeys(olds, matches[0])
    outside = {g for key, each in used.items() if key not in found for g in gateways(each)}
    physical = {each["name"]: each for each in here.values() if each.get(PHYSICAL)}
    lacking = []
    for ident in {*used, *outside} - found.keys():
        if (old := known[ident]).get(PHYSICAL) and old["name"] in physical:
            found[ident] = physical[old["name"]]
        elif old.get(PHYSICAL) or ident in outside:
            lacking.append(f"--network {old['name']}=NEW")
    if lacking:
        options = f"{' '.join(sorted(lacking))}; this cloud has {', '.join(sorted(physical))}"
        raise UsageError(f"some networks have no counterpart, so add {options}")
    return found


def moved_port(port: Json, networks: Mapping[str, Json], groups: Mapping[str, str]) -> Json:
    """Translate a port to this cloud, keeping each address that its new network can assign."""
    network = networks[port["network_id"]]
    fixed = [a for each in port["fixed_ips"] if (a := _address(each["ip_address"], network))]
    floating = [
        {
            "id": "",
            "description": each["description"],
            "floating_network_id": (outside := networks[each["floating_network_id"]])["id"],
            "floating_ip_address": _address(each["floating_ip_address"], outside).get("ip_address"),
        }
        for each in port["floating"]
        if not network.get(PHYSICAL)
    ]
    kept = "name", "mac_address", "port_security_enabled", "allowed_address_pairs"
    return {key: port[key] for key in kept} | {
        "network_id": network["id"],
        "floating": floating,
        "fixed_ips": fixed or [{"subnet_id": each["id"]} for each in network["subnets"][:1]],
        "security_groups": [groups[each] for each in port["security_groups"] if each in groups],
    }


def _address(text: str, network: Json) -> Json:
    """Return a fixed-IP request for `network` that keeps the address if possible.

    On a physical network, addresses outside the allocation pools belong to the site.
    """
    address = ip_address(text)
    subnets = [s for s in network["subnets"] if s["ip_version"] == address.version]
    for subnet in subnets:
        pools = ((ip_address(e["start"]), ip_address(e["end"])) for e in subnet["allocation_pools"])
        in_pool = any(int(first) <= int(address) <= int(last) for first, last in pools)
        if address in ip_network(subnet["cidr"]) and (in_pool or not network.get(PHYSICAL)):
            is_derived = subnet.get("ipv6_address_mode") in ("slaac", "dhcpv6-stateless")
            return {"subnet_id": subnet["id"]} | ({} if is_derived else {"ip_address": text})
    return {"subnet_id": subnets[0]["id"]} if subnets else {}
