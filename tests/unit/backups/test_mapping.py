"""What another cloud's VMs and networks become in this one."""

import pytest
from ulid import ULID

from bob.backups import mapping
from bob.backups.catalog import Backup
from bob.errors import UsageError


def network(ident, name, cidr, *, physical=False, **subnet):
    prefix = cidr.rpartition(".")[0]
    pools = [{"start": f"{prefix}.100", "end": f"{prefix}.200"}]
    own = {"id": f"{ident}-4", "cidr": cidr, "ip_version": 4, "allocation_pools": pools, **subnet}
    return {"id": ident, "name": name, mapping.PHYSICAL: physical, "subnets": [own]}


def port(ident, address, floating=""):
    outside = {"floating_network_id": "lan", "floating_ip_address": floating, "description": ""}
    return {
        "network_id": ident, "name": "", "mac_address": f"mac-{ident}",
        "security_groups": ["a", "b"], "port_security_enabled": True, "allowed_address_pairs": [],
        "fixed_ips": [{"ip_address": address}], "floating": [outside] * bool(floating),
    }  # fmt: skip


ROUTER = {"external_gateway_info": {"network_id": "lan"}}
OLD = {
    "projects": {"p": {"name": "shop", "domain": "Sales"}},
    "networks": {
        "lan": network("lan", "lan", "10.0.0.0/24", physical=True),
        "dmz": network("dmz", "dmz", "10.0.1.0/24", physical=True),
        "own": network("own", "shop-net", "172.30.0.0/24", router=ROUTER),
    },
}
HERE = {
    "new": network("new", "lan", "10.9.0.0/24", physical=True),
    "vlan": network("vlan", "public", "10.0.1.0/24", physical=True),
}


def used(*ports, tenancy=OLD):
    addresses = {
        p["network_id"] + "!": [{"OS-EXT-IPS-MAC:mac_addr": p["mac_address"]}] for p in ports
    }
    return mapping.used_networks([{"server": {"addresses": addresses}, "ports": ports}], tenancy)


def test_a_physical_network_goes_by_its_name_or_the_mapping_and_an_own_one_is_created():
    needed = used(port("own", "172.30.0.5"), port("dmz", "10.0.1.150"))

    with pytest.raises(UsageError, match="add --network dmz=NEW; this cloud has lan, public"):
        mapping.match_networks(needed, OLD, HERE, {})
    found = mapping.match_networks(needed, OLD, HERE, {"dmz": "public"})
    assert {key: each["id"] for key, each in found.items()} == {"dmz": "vlan", "lan": "new"}
    for wrong in ({"dmz": "nothing"}, {"nothing": "public"}):
        with pytest.raises(UsageError, match="nothing"):
            mapping.match_networks(needed, OLD, HERE, wrong)


def test_the_backups_of_an_older_bob_need_a_mapping_for_each_network():
    needed = used(port("own", "172.30.0.5"), tenancy={})

    with pytest.raises(UsageError, match="--network own!=NEW"):
        mapping.match_networks(needed, {}, HERE, {})
    assert mapping.match_networks(needed, {}, HERE, {"own!": "lan"}) == {"own": HERE["new"]}


@pytest.mark.parametrize(
    ("old", "address"),
    [
        (port("dmz", "10.0.1.150"), "10.0.1.150"), (port("dmz", "10.0.1.5"), None),
        (port("lan", "10.0.0.150"), None), (port("own", "172.30.0.5", "10.0.0.150"), "172.30.0.5"),
    ],
)  # fmt: skip
def test_a_port_keeps_only_an_address_that_the_new_network_gives_out(old, address):
    networks = {"dmz": HERE["vlan"], "lan": HERE["new"], "own": OLD["networks"]["own"]}
    new = mapping.moved_port(old, networks, {"a": "A"})

    assert [each.get("ip_address") for each in new["fixed_ips"]] == [address]
    assert (new["security_groups"], new["mac_address"]) == (["A"], old["mac_address"])
    assert [(e["floating_network_id"], e["floating_ip_address"]) for e in new["floating"]] == [
        ("new", None)
    ] * len(old["floating"])


def test_important_vms_come_first_and_volumes_last():
    kinds = {"data": "volume", "web": "vm", "db": "vm", "dns": "vm", "other": "vm"}
    backups = [
        Backup(id=str(ULID()), kind=kind, subject=name, name=name, project="pq"[name == "other"])
        for name, kind in kinds.items()
    ]

    chosen = mapping.select(backups, OLD, ["Sales/shop"], ["dns", "db"], [])
    assert [each.name for each in chosen] == ["dns", "db", "web", "data"]
    assert len(mapping.select(backups, OLD, [], [], ["web"])) == 4
    for projects, first in ((["nobody"], []), (["shop"], ["other"])):
        with pytest.raises(UsageError, match="have no"):
            mapping.select(backups, OLD, projects, first, [])
