"""What `bob init` makes of bonds, racks and hosts without KVM."""

from dataclasses import replace
from ipaddress import IPv4Network

import pytest

from bob.discovery import addresses, writing, zones
from bob.discovery.decide import refuse_without_kvm
from bob.errors import GuardRefused, UsageError
from inventory import Ssh
from tests.unit.discovery.bare_hosts import host, nic
from tests.unit.discovery.test_decide import propose, three


def on_a_bond(number, *more, **changes):
    target, found = host(number, **changes)
    nics = (
        nic("bond0", kind="bond", busy=True, lower=("ens1", "ens2")),
        nic("bond0.10", f"{target.address}/24", kind="vlan", vlan=10, lower=("bond0",)),
        nic("bond0.11", f"10.1.0.{number}/24", kind="vlan", vlan=11, lower=("bond0",)),
    )
    return target, replace(found, nics=(*nics, *more))


def written(proposal):
    return writing.read(writing.render("c1", proposal, Ssh(), None))


@pytest.mark.parametrize("disks", [{}, {"disks": ()}])
def test_one_bond_for_everything_outlasts_a_renegotiation(disks):
    cluster = written(propose(*(on_a_bond(n, **disks) for n in (1, 2, 3))))
    ha = cluster.compute_ha
    assert (len(cluster.networks), cluster.nodes[0].vm_nic, ha.confirm) == (2, None, 35)
    assert ha.isolation == "keep" or ha.times.lease > ha.confirm


def test_separate_links_keep_the_short_times():
    ha = written(three(("eno2", "10.1.0.N/24", {}))).compute_ha
    assert (ha.confirm, ha.max_hosts) == (3, "auto")


def test_a_spare_trunk_gets_the_tag_of_mgmt():
    cluster = written(propose(*(on_a_bond(n, nic("eno2", reaches="tagged")) for n in (1, 2, 3))))
    assert (cluster.nodes[0].vm_nic, cluster.nodes[0].vm_nic_vlan) == ("eno2", 10)


def test_a_nic_that_leads_elsewhere_is_named():
    assert "db1 eno2: has a link" in " ".join(propose(host(1, nic("eno2"))).remarks)


def test_a_host_without_kvm_has_to_be_accepted_except_in_a_sandbox():
    slow = propose(host(1), host(2, kvm=False), host(3))
    with pytest.raises(GuardRefused, match="db2: no KVM"):
        refuse_without_kvm(slow, ())
    refuse_without_kvm(slow, ("no-kvm",))
    refuse_without_kvm(three(kvm=False, sandbox=True), ())


def test_racks_become_zones():
    found = zones.assign(propose(*map(host, range(1, 7))), ["a=db[12]", "b=db3,db4", "c=*.1[56]"])
    assert [node.zone for node in written(found).nodes] == [*"aabbcc"]


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("a", "not a zone with its hosts"),
        ("Rack/1=*", "not a zone with its hosts"),
        ("a=db9", "matches no host"),
        ("a=* b=db2", "db2 is in the zones a and b"),
        ("a=db1", "no zone has db2, db3"),
    ],
)
def test_wrong_zones_are_refused(words, reason):
    with pytest.raises(UsageError, match=reason):
        zones.assign(three(), words.split())


@pytest.mark.parametrize(("hosts", "size"), [(3, 50), (50, 500), (300, 1000)])
def test_more_hosts_get_more_addresses(hosts, size):
    assert len(addresses.propose(IPv4Network("10.0.0.0/16"), (), hosts)) == size
