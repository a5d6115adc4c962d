"""Hosts and networks fail under real guests of a real Nova: each runs again elsewhere, never twice.

Nobody does anything for it, also not for the hosts to serve again.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from bob.alerts.model import Incident
from bob.incidents.record import read_all
from bob.state.cluster_records import compute_hosts
from bob.waiting import Deadline
from computeha.model import ending
from tests.lab.end_state import consul
from tests.lab.ha_site import HaSite
from tests.lab.harness import LONG, Factory, await_true, power

BUILD_SECONDS = 3600  # an empty cache: Nova is built first

pytestmark = [pytest.mark.computeha, pytest.mark.alone, pytest.mark.timeout(BUILD_SECONDS)]

QUIET_SECONDS = 12.0  # longer than the leader needs to fence a host
DOWN_SECONDS = 60.0


@pytest.fixture(scope="module")
def running(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> HaSite:
    return HaSite.up(sandbox_factory, tmp_path_factory.mktemp("state"))


@pytest.fixture
def site(running: HaSite) -> Iterator[HaSite]:
    """No guest runs twice during a test, and all hosts serve at its end."""
    running.await_well()
    with running.cloud.watch() as watch:
        yield running
        running.await_well()
        places = running.cloud.where()
    assert watch.doubles == []
    assert all(len(where) == 1 for where in places.values())
    assert set(places) == {guest for guest, s in running.cloud.servers().items() if s.host}


def stays(site: HaSite, *guests: str, seconds: float = QUIET_SECONDS) -> None:
    """Nothing happens to these guests for so long."""
    before, limit = {guest: site.cloud.where()[guest] for guest in guests}, Deadline(seconds)

    def over() -> bool:
        now = site.cloud.where()
        assert {guest: now.get(guest) for guest in guests} == before
        return limit.passed()

    await_true(over, what="some quiet time", deadline=LONG, interval=0.2)


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(("power", "n4", "off"), marks=pytest.mark.full),  # the journey has it
        ("nic", "n4", "storage"),
        pytest.param(("nic", "n4", "storage", "--keep-carrier"), marks=pytest.mark.full),
        pytest.param(("nic", "n4", "storage", "--direction", "in"), marks=pytest.mark.full),
        pytest.param(("hang", "n4"), marks=pytest.mark.full),  # the killed leader meets it, too
    ],
    ids="-".join,
)
def test_guests_of_a_lost_host_run_elsewhere(site: HaSite, fault: tuple[str, ...]) -> None:
    """As `bob what-if` has predicted it, and the incident is recorded."""
    guest, began = site.guest("n4"), time.time()
    target = "n4/storage" if fault[0] == "nic" else "n4"
    predicted = json.loads(site.bob("what-if", target, "-o", "json"))["vms"]
    assert guest in [each["id"] for each in predicted]
    assert {each["outcome"] for each in predicted} == {"restarts"}

    def recorded() -> list[Incident]:
        found = (each.incident for each in read_all(consul(site.lab)).values() if each.evacuation)
        ours = (each for each in found if each.since > began and ending(guest) in each.vms)
        return [each for each in ours if each.vms[ending(guest)].host]

    with site.fault(*fault):
        host = site.await_moved(guest, "n4")
        (incident,) = await_true(recorded, what="its incident", deadline=LONG)
    assert set(incident.vms) == {ending(each["id"]) for each in predicted}
    assert incident.vms[ending(guest)].host == host
    assert incident.proof


def test_a_host_that_is_alone_fences_itself(site: HaSite) -> None:
    """No network, and no BMC that could tell: only time proves that its guests are dead."""
    guest = site.guest("n5")
    with site.fault("bmc", "n5", "dead"):
        for network in ("mgmt", "storage", "tenant"):
            site.lab.bob("sandbox", "fault", "nic", "n5", network, "--name", site.lab.sandbox.name)
        await_true(lambda: guest not in site.cloud.where(), what="it fences itself", deadline=LONG)
        site.await_moved(guest, "n5")


@pytest.mark.full
def test_a_host_dies_with_its_bmc(site: HaSite) -> None:
    """Only its silence tells, once its watchdog must have reset it."""
    guest = site.guest("n5")
    with site.fault("power", "n5", "off"), site.fault("bmc", "n5", "dead"):
        site.await_moved(guest, "n5")


@pytest.mark.full
def test_guests_leave_alive_when_tenants_are_cut_off(site: HaSite) -> None:
    guest = site.guest("n4")
    with site.cloud.watch() as watch, site.fault("nic", "n4", "tenant"):
        site.await_moved(guest, "n4")
        await_true(
            lambda: len(site.cloud.where().get(guest, ())) == 1, what="the move ends", deadline=LONG
        )
    assert [life.copy.received for life in watch.lives if life.copy.guest == guest][-1]


@pytest.mark.full  # the journey has a drain
def test_guests_leave_a_node_alive_before_people_work_on_it(site: HaSite) -> None:
    guest = site.guest("n4")
    with site.cloud.watch() as watch:
        site.bob("maintain", "n4", "--yes")
        assert not [each for each, places in site.cloud.where().items() if "n4" in places]
    site.bob("maintain", "n4", "--off", "--yes")
    assert [life.copy.received for life in watch.lives if life.copy.guest == guest][-1]


@pytest.mark.full
def test_a_hanging_libvirt_stops_no_fence(site: HaSite) -> None:
    guest = site.guest("n5")
    with site.fault("process", "n5", "libvirtd.service", "freeze"):
        site.lab.bob("sandbox", "fault", "nic", "n5", "storage", "--name", site.lab.sandbox.name)
        site.await_moved(guest, "n5")


@pytest.mark.full
def test_another_leader_goes_on(site: HaSite) -> None:
    """The first one is lost while guests are dead and Nova has not yet started them elsewhere."""
    leader = site.leader()
    host = next(name for name in ("n4", "n5") if name != leader)
    guest = site.guest(host)
    with site.fault("nic", host, "storage"):
        with site.cloud.frozen():
            await_true(
                lambda: site.hosts()[host]["stage"] == "evacuating",
                what="the leader has begun", deadline=LONG, interval=0.2,
            )  # fmt: skip
            site.lab.on(leader, "systemctl stop computeha")
        try:
            site.await_moved(guest, host)
        finally:
            site.lab.on(leader, "systemctl start computeha")


def test_a_leader_is_killed_in_mid_fence(site: HaSite) -> None:
    leader = site.leader()
    host = next(name for name in ("n4", "n5") if name != leader)
    guest = site.guest(host)
    with site.fault("hang", host):
        await_true(
            lambda: compute_hosts(consul(site.lab))[host].stage == "fencing",  # for seconds only
            what="the leader has begun", deadline=LONG, interval=0.1,
        )  # fmt: skip
        site.lab.on(leader, "systemctl kill --signal=KILL computeha")
        site.await_moved(guest, host)


@pytest.mark.full
def test_nobody_is_fenced_for_what_is_not_his_fault(site: HaSite) -> None:
    """mgmt alone is no reason, and a whole network that is down neither."""
    guests = site.guest("n4"), site.guest("n5")
    with site.fault("nic", "n4", "mgmt"):
        stays(site, *guests)
    with site.fault("network", "storage"):
        stays(site, *guests)


@pytest.mark.full
def test_two_hosts_at_once_have_a_common_cause(site: HaSite) -> None:
    """Hands off. Their guests start again when the hosts are back, or when only one is lost."""
    guests = {"n4": site.guest("n4"), "n5": site.guest("n5")}
    power(site.lab.sandbox, guests, "off")
    try:
        await_true(
            lambda: all("is suspended" in site.hosts()[host]["complaint"] for host in guests),
            what="an alert", deadline=LONG, interval=0.5,
        )  # fmt: skip
        stays_down = Deadline(QUIET_SECONDS)
        await_true(
            lambda: stays_down.passed() or {*guests.values()} & {*site.cloud.where()},
            what="some quiet time", deadline=LONG,
        )  # fmt: skip
        assert not {*guests.values()} & {*site.cloud.where()}
    finally:
        power(site.lab.sandbox, guests, "on")
    await_true(
        lambda: {*guests.values()} <= {*site.cloud.where()}, what="they run again", deadline=LONG
    )


@pytest.mark.full
def test_guests_start_when_nova_is_back(site: HaSite) -> None:
    guest = site.guest("n4")
    with site.fault("nic", "n4", "storage"):
        with site.cloud.frozen():
            await_true(lambda: guest not in site.cloud.where(), what="n4 is fenced", deadline=LONG)
            limit = Deadline(DOWN_SECONDS)
            await_true(limit.passed, what="a minute without Nova", deadline=LONG)
        site.await_moved(guest, "n4")
