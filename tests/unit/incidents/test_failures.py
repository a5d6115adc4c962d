from dataclasses import replace

from bob.alerts.facts import Facts
from bob.daemon import codec
from bob.incidents.decide import advance
from bob.incidents.record import Failure
from bob.incidents.timeline import timeline
from computeha.model import Record, Stage
from healthcheck.doctor.decide import Diagnosis
from tests.fakes.fleet import Fleet

HA = Fleet(3, 3).facts().healing.ha
EVACUATING = Record("n2", Stage.EVACUATING, proof="its BMC reports power off", at=105)


def facts(now, down=(), planned=(), **ha):
    zones, diagnosis = dict.fromkeys(HA.leases, "z"), Diagnosis("", (), {})
    hosts = frozenset(down), frozenset(planned)
    return Facts(now, diagnosis, zones, ["mgmt"], *hosts, ha=replace(HA, **ha))


def test_downtime_counts_from_before_the_new_leader_and_outlasts_the_incident():
    moved = {**HA.leases, "n1": replace(HA.leases["n1"], vms=HA.leases["n2"].vms)}
    known = advance({}, facts(104, ["n2"]), {"n2": 100})
    known = advance(known, facts(120, ["n2"], records={"n2": EVACUATING}, leases=moved), {})
    assert not known["n2"].ended
    failure = codec.load(Failure, codec.dump(advance(known, facts(400, leases=moved), {})["n2"]))
    assert (failure.evacuation, failure.ended) == (20, 400)
    history = [replace(EVACUATING, at=1), EVACUATING, replace(EVACUATING, node="n3")]
    told = timeline(failure, history, [], {HA.leases["n2"].vms[0]: "web"})
    assert [each.at for each in told.events] == [100, 105, 120, 400]
    assert [(vm.name, vm.host, vm.seconds) for vm in told.vms] == [("web", "n1", 20)]
    assert told.proof == EVACUATING.proof


def test_a_host_that_was_only_silent_gives_no_vm_a_downtime():
    failure = advance(advance({}, facts(100, ["n2"]), {}), facts(103), {})["n2"]
    assert (failure.ended, failure.evacuation) == (103, None)
    assert [vm.host for vm in failure.incident.vms.values()] == [""]


def test_maintenance_is_no_incident_but_a_rehearsal_is():
    assert advance({}, facts(100, ["n2"], planned=["n2"]), {"n2": 99}) == {}
    assert advance({}, facts(100, ["n2"]), {}, ["n2"])["n2"].rehearsal


def test_it_ends_when_the_host_is_removed():
    gone = replace(facts(900, ["n2"], records={"n2": EVACUATING}), zones={"n1": "z"})
    assert advance(advance({}, facts(100, ["n2"]), {}), gone, {})["n2"].ended == 900
