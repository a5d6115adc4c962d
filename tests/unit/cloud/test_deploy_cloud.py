"""The order of the phases, and what an interrupted deployment leaves behind."""

import itertools

import pytest

from bob.cloud.operations.deploy_cloud import KIND
from bob.cloud.plan import SINGLE_WHEN_REDUCED, CloudPlan
from bob.operations.engine import prerequisites
from bob.operations.record import Request
from bob.services.catalogue import Catalogue
from bob.services.places import Places, wanted_services
from bob.services.specs import RecordedSpec
from tests.unit.cloud.speaking import said

SERVICES = ("keepalived", "compute", "horizon")


def before(**fields):
    """For each phase, all that are done when it starts."""
    plan = CloudPlan(services=SERVICES, **fields)
    found = {}
    for name, direct in prerequisites(KIND.steps(Request(KIND.name, "c1", plan.params()))).items():
        found[name] = direct.union(*(found[each] for each in direct))
    return found


@pytest.mark.parametrize(
    ("ceph", "registry", "build"), [*itertools.product([False, True], repeat=3)]
)
def test_no_vm_can_start_before_compute_ha_can_evacuate_it(ceph, registry, build):
    found = before(
        first=True, ceph=ceph, registry=registry, build={"nova": "nova"} if build else {}
    )
    assert "ha" in found["compute"]
    assert ("ceph" in found["glance"]) == ceph
    assert ("images" in found["mariadb"]) == build
    assert found["settled"] == found.keys() - {"settled"}


def test_the_control_plane_does_not_wait_for_ceph():
    found = before(first=True, ceph=True, registry=True, build={"nova": "nova"})
    assert found["nova"].isdisjoint({"ceph", "hypervisor", "pull"})
    assert "mariadb" not in found["rabbitmq"]


def test_a_running_cloud_is_updated_in_one_phase():
    assert list(before())[-2:] == ["services", "ha"]


def test_a_repeated_command_continues_the_operation_unless_it_asks_for_more():
    begun = CloudPlan(services=SERVICES, first=True, ceph=True, build={"nova": "nova"})
    again = CloudPlan(services=SERVICES, images={"nova": "registry/nova@sha256:1"})
    assert again.continues(begun)
    assert not again.model_copy(update={"images": {"glance": "theirs:1"}}).continues(begun)
    assert not again.model_copy(update={"wipe": {"n1": ["/dev/sdb"]}}).continues(begun)


def test_a_reduced_cloud_stays_reduced_and_a_running_one_is_never_reduced():
    hosts = frozenset({"n1", "n2", "n3"})
    places = Places({n: n for n in hosts}, hosts, dict.fromkeys(hosts, frozenset()), {})

    def counts(*deployments):
        known, images = {}, dict.fromkeys(Catalogue().names(), "image:1")
        for single in deployments:
            wanted = wanted_services(
                Catalogue(), ["neutron"], images, known, lambda: places, single=single
            )
            known = {name: RecordedSpec(**each.model_dump()) for name, each in wanted.items()}
        return [known[name].count for name in ("neutron", "rabbitmq", "mariadb")]

    assert counts(SINGLE_WHEN_REDUCED, ()) == [1, 1, 3]
    assert counts((), SINGLE_WHEN_REDUCED) == [2, 3, 3]


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("cloud --without horizon,nova", "'nova' is not an optional"),
        ("demo --reduced", "only to cloud"),
    ],
)
def test_wrong_options_are_refused_before_the_cluster_is_asked(capsys, line, error):
    assert error in said(capsys, "deploy", *line.split(), code=2)
