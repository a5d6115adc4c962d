"""What a tunnel's manager reads of a real cloud. The clusters of its own tests have none."""

from tests.lab import console
from tests.lab.everyday import MARKS, tiny
from tests.lab.harness import LONG, await_true
from tunnel.sites import model

pytestmark = MARKS


def test_it_has_the_capacity_the_versions_and_the_vms(cloud, key):
    (vm,) = tiny(cloud, key, "wanted")
    admin = console.operator(cloud.lab)

    def found():
        site = model.Site("east", "", True, model.parse(admin.json("GET", "/site")))
        return next(model.search([site], f"wanted running {vm['address']}"), None)

    site, listed = await_true(found, what="the VM", deadline=LONG, interval=2)
    figures = site.summary.figures
    assert (listed.id, listed.project, listed.host) == (vm["id"], "admin", vm["host"])
    assert 128 * 2**20 <= figures["memory_used"] < figures["memory"]
    assert 0 < figures["storage_used"] < figures["storage"]
    assert site.summary.versions[-1] == "OpenStack Epoxy"
