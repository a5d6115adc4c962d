"""What the pages say, and what they cost the cluster."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait
from unittest.mock import Mock

from ulid import ULID

from bob.actions import audit
from bob.alerts.model import Incident
from bob.daemon import codec
from bob.incidents.record import Failure
from bob.keys import HA_HOSTS, HA_RECOVERIES
from bob.waiting import wait_for
from bob.web import live, source
from bob.web.routes import pages
from bob.web.sessions import Seal
from bob.web.site import Health, Records
from bob.web.source import Source
from bob.web.views import overview
from bob.whatif.scenario import after, parse
from computeha.model import Record, Stage
from computeha.restart.facts import Crash, Recovery
from healthcheck.doctor.decide import Diagnosis
from tests.fakes.fleet import TOKENS
from tests.unit.alerts.timeline import found as finding
from tests.web import PAGES, Script, routes


def test_the_overview_follows_a_failure(fleet, admin):
    found = admin.get("/overview")
    assert (found["headline"], found["figures"]["running"]) == ("Healthy.", 8)
    assert found["detail"].startswith("Any one host may fail")
    assert found["figures"]["spare_memory"] == 3 * 2**18 - 8 * 4096
    fleet.seen = after(fleet.seen, parse("n2", fleet.seen))
    found = admin.until(
        "/overview", lambda d, _: d["figures"]["running"] == 6 and d["level"] != "ok"
    )
    assert (found["headline"], found["hosts"][0]["state"]) == ("n2 is down.", "down")
    assert [each["name"] for each in admin.get("/vms?q=down")["vms"]] == ["vm1", "vm5"]


def test_a_host_that_waits_to_be_unfenced_leads_the_overview(fleet, admin):
    record = Record("n2", Stage.FENCED, held="failed 3 times within an hour")
    fleet.consul.kv.put(HA_HOSTS + "n2", codec.dump(record))
    found = admin.get("/overview")
    assert found["headline"] == "n2 is fenced: failed 3 times within an hour."
    assert "bob ha unfence n2" in found["causes"][0]["cure"]


def test_a_failed_host_does_not_hide_a_finding_that_has_its_own_alert():
    lines = finding("n2", "host"), finding("cluster", "failover", "the VMs of n1 would not fit")
    health = Health(None, Diagnosis("prod", lines, {}))
    lasting = [Failure("n2", "down", Incident(1.0))]
    alerted = Records({"alerts": [{"id": "cluster/failover", "since": 0.5}]})
    assert [each.since for each in overview._causes(health, Records(), lasting)] == [1.0]
    assert [each.since for each in overview._causes(health, alerted, lasting)] == [1.0, 0.5]


def test_crashed_vms_are_incidents(fleet, admin):
    restarted = Crash("id1", "n2", (100.0,), "<b>web", Recovery.RUNNING, back=106.0)
    left = Crash("id2", "n3", (200.0,), "db", Recovery.OFF, why="its owner has stopped it")
    for each in (restarted, left):
        fleet.consul.kv.put(f"{HA_RECOVERIES}{each.at:.0f}-{each.vm}", codec.dump(each))
    found = admin.until("/incidents", lambda data, _: data["crashes"])["crashes"]
    assert [(each["name"], each["seconds"]) for each in found] == [("db", None), ("<b>web", 6)]
    page = admin.ask("GET", "/incidents").text
    assert "&lt;b&gt;web" in page and "not restarted: its owner has stopped it" in page


def test_names_stay_text_on_every_page(admin, alpha, vm):
    vm["name"] = name = "<script>'\"{{7*7}}$(x)"
    alpha.act("request-quota", cores=1, reason=name)
    assert admin.act("vm-stop", vm=vm["id"])["command"] == f"bob vm stop {vm['id']}"
    admin.act("silence", pattern=name)
    showing = set()
    for page in (*PAGES, f"vms/{vm['id']}", f"projects/{vm['tenant_id']}", f"vms?q={name}"):
        admin.get(f"/{page}")
        answer = admin.ask("GET", f"/{page}")
        assert answer.status_code == 200, page
        assert "<script>" not in answer.text
        showing |= {page} if "&lt;script&gt;" in answer.text else set()
    assert showing >= {"overview", "vms", "alerts", "people", "what-if", "tasks"}


def test_without_openstack_pages_keep_its_last_data_and_say_so(fleet, admin, alpha, vm):
    admin.get("/overview")
    fleet.openstack.down = True
    assert admin.until("/vms", lambda _, gaps: gaps == ["VMs"])["paging"]["total"] == 8
    assert all(admin.ask("GET", f"/{page}").ok for page in PAGES)
    assert "internal.example" in admin.ask("GET", "/vms").text
    page = alpha.ask("GET", "/vms").text
    assert "stale for" in page
    assert "internal.example" not in page + str(alpha.act("vm-delete", 503, vm=vm["id"]))
    admin.act("maintain", node="n4")


def test_a_live_update_is_empty_until_something_changes(fleet, admin, vm):
    admin.until("/vms", lambda data, _: data["vms"][0]["project"])
    headers = {"HX-Request": "true"}
    headers["X-Version"] = admin.ask("GET", "/vms", headers=headers).headers["X-Version"]
    assert admin.ask("GET", "/vms", headers=headers).status_code == 204
    fleet.openstack.changed = [vm | {"status": "DELETED"}]
    admin.until("/vms", lambda data, _: data["paging"]["total"] == 7)
    assert "vm0" not in (text := admin.ask("GET", "/vms", headers=headers).text)
    assert "vm1" in text


def test_a_long_poll_ends_with_a_change(fleet, admin, vm, monkeypatch):
    def is_held():
        if polls[-1].done():
            headers["X-Version"] = polls[-1].result().headers["X-Version"]
            polls.append(pool.submit(admin.ask, "GET", "/vms", headers=headers))
        return wait(polls[-1:], timeout=0.5).not_done

    monkeypatch.setattr(live, "HOLD_SECONDS", 600)
    admin.until("/vms", lambda data, _: data["vms"][0]["project"])
    headers = {"HX-Request": "true", "X-Wait": "true", "X-Version": ""}
    with ThreadPoolExecutor(1) as pool:
        polls = [pool.submit(admin.ask, "GET", "/vms", headers=headers)]
        wait_for(is_held, what="a held poll", deadline=60)
        fleet.openstack.changed = [vm | {"status": "DELETED"}]
        assert polls[-1].result(live.SECONDS / 2).ok


def test_the_description_has_every_route_of_the_api(admin):
    paths = admin.json("GET", "/openapi.json")["paths"]
    assert {path for _, path in routes() if path.startswith("/api/")} == set(paths)
    assert all(each["description"] for methods in paths.values() for each in methods.values())


def test_many_readers_cause_one_read_and_none_cause_no_more(monkeypatch):
    reads = []
    shared = Source("VMs", lambda: reads.append(1) or "value", 3600)
    with ThreadPoolExecutor(20) as pool:
        assert set(pool.map(shared.get, [60] * 200)) == {"value"}
    assert reads == [1]
    monkeypatch.setattr(source, "IDLE_SECONDS", 0)
    wait_for(lambda: shared.idle, what="its end", deadline=60)


def test_a_source_that_hangs_holds_no_page_and_is_reported(monkeypatch):
    monkeypatch.setattr(source, "SLOW_SECONDS", 0.01)
    answer = threading.Event()
    hanging = Source("VMs", answer.wait, 3600)
    assert hanging.get(0.01) is None
    wait_for(lambda: hanging.gap().reason == "there is no response", what="a gap", deadline=60)
    answer.set()
    assert hanging.require(60)


def test_polling_browsers_share_a_rendering_only_with_the_same_rights(place, having, monkeypatch):
    def poll(script, path="/vms"):
        return script.ask("GET", path, headers={"HX-Request": "true", "X-Version": "0"})

    def is_cached():
        render.reset_mock()
        return all("vm0" in poll(each).text for each in (first, second)) and not render.called

    monkeypatch.setattr(pages, "render", render := Mock(wraps=pages.render))
    first, second, other = (
        having("member"),
        having("member.2"),
        Script(*place, user="beta", password="beta"),
    )
    wait_for(is_cached, what="no rendering", deadline=60)
    for _ in range(2):
        assert "vm0" not in poll(other).text
        assert "alpha.member.2" in poll(second, "/account").text
        assert "alpha.member.2" not in poll(first, "/account").text
    codes = (poll(each).headers["X-Handover"] for each in (first, second))
    assert [Seal(TOKENS).link(each)[0].user.name for each in codes] == [
        "alpha.member",
        "alpha.member.2",
    ]
    other.http.cookies = first.http.cookies.copy()
    first.json("DELETE", "/session")
    assert poll(other).status_code == 401


def test_the_list_sorts_and_shows_no_command_that_a_member_chose(fleet, admin, vm):
    vm["metadata"]["bob-user"], vm["tags"] = "x; echo hello #", ["web"]
    fleet.openstack.servers[3]["flavor"]["ram"] = 8192
    assert admin.get("/vms?sort=memory&descending=true")["vms"][0]["name"] == "vm3"
    assert [each["name"] for each in admin.get("/vms?q=web&sort=cpu_percent")["vms"]] == ["vm0"]
    assert "echo hello" not in admin.ask("GET", f"/vms/{vm['id']}").text


def test_the_audit_log_is_searched_and_exported_with_its_archive(fleet, admin):
    for number in range(700):
        ident = str(ULID.from_timestamp(number * 86400.0))
        audit.add(fleet.consul, audit.Entry(ident, f"=user{number % 7}", f"Löschen {number}", ""))
    assert len(audit.read_all(fleet.consul)) == audit.KEPT
    assert admin.get("/audit?q=LÖSCHEN+user3")["paging"]["total"] == 100
    _, *rows = admin.ask(
        "GET", "/api/v1/audit.csv?since=1970-01-03&until=1970-01-04"
    ).text.splitlines()
    assert [each.split(",")[1:3] for each in rows] == [['"\'=user2"', '"Löschen 2"']]
    assert admin.get("/audit?q=log+in")["events"][0]["user"] == "operator"
