"""Preloaded hosts are as Bob would have left them."""

import pytest

from bob.sandbox import preload, recipe
from bob.sandbox.equipment import Equipment
from bob.services.catalogue import Catalogue
from bob.storage import steps as ceph


def test_they_have_all_packages_of_a_cloud_with_the_same_units_off():
    services = Catalogue().in_order("compute", "cinder", "keepalived", "monitoring", "registry")
    added = [p for each in services for p in each.packages if p.name not in recipe.PACKAGES]
    assert {*ceph.NAMES, *(each.name for each in added)} <= set(preload.PACKAGES)
    assert {*ceph.MASKED, *(each.mask for each in added if each.mask)} == set(preload.MASKED)
    assert {each.disable for each in added if each.disable} == set(preload.DISABLED)


@pytest.mark.parametrize("other", [{"bare": True}, {"debian": "trixie"}, {"layers": ("/own",)}])
def test_only_standard_hosts_are_preloaded(other):
    assert (Equipment().is_preloaded, Equipment(**other).is_preloaded) == (True, False)
