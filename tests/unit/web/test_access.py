"""Sessions, roles and projects."""

import json
import time

import pytest

from bob.actions.users import Role
from bob.errors import Temporary
from bob.web import logins, sessions
from bob.web.limits import Limiter, TooMany
from bob.web.visit import API, COOKIE, CSRF
from tests.fakes.fleet import TOKENS, link, serving
from tests.web import Script, assert_closed, content, walk


def test_no_route_opens_without_a_login_or_with_a_link_as_the_session(place):
    script = Script(*place)
    assert_closed(script)
    script.http.headers["Authorization"] = f"Bearer {link()}"
    assert_closed(script)


def test_a_member_learns_nothing_of_the_hosts(alpha, vm):
    assert alpha.get(f"/vms/{vm['id']}")["vm"]["host"] == ""
    assert alpha.get("/vms?q=n1")["vms"] == []
    alpha.json("GET", "/graphs/host", 403)
    alpha.json("GET", "/graphs/vm", 404)


def test_the_wall_display_sees_only_itself(place):
    answers = dict(walk(Script(*place, code=link(Role.WALL)), ["/session"]))
    assert {path for path, each in answers.items() if each.status_code != 403} == {"/", "/wall"}
    assert "vm0" not in content(answers["/wall"])


def test_a_link_works_once_and_a_logout_holds_on_every_server(fleet, place, tmp_path):
    first = Script(*place, code=(code := link()))
    with serving(fleet, tmp_path) as other:
        second = Script(*other)
        assert "been used" in second.json("POST", "/session", 401, json={"code": code})["error"]
        second.http.headers["Authorization"] = f"Bearer {first.http.cookies[COOKIE]}"
        first.json("DELETE", "/session")
        second.json("GET", "/vms", 401)


def test_a_link_needs_neither_keystone_nor_consul(fleet, place, monkeypatch):
    def down(*_):
        raise Temporary("No cluster leader")

    fleet.openstack.down = True
    monkeypatch.setattr(fleet.consul.line, "call", down)
    found = Script(*place, code=link()).json("GET", "/overview")
    assert {"VMs", "Tasks"} <= {each["what"] for each in found["gaps"]}
    assert len(found["data"]["hosts"]) == 4
    assert "bob ui" in Script(*place).json("POST", "/session", 503, json={"user": "a"})["cure"]


def test_links_and_sessions_expire(monkeypatch):
    seal, code, now = sessions.Seal(TOKENS), link(seconds=3600), time.time()
    token = seal.token(seal.link(code)[0])
    monkeypatch.setattr(time, "time", lambda: now + 700)
    assert seal.session(token).user.admin
    for wrong in (code, token, "", "ü"):
        with pytest.raises(sessions.NotLoggedIn):
            seal.link(wrong)
    monkeypatch.setattr(time, "time", lambda: now + 3700)
    with pytest.raises(sessions.NotLoggedIn):
        seal.session(token)


def test_a_removed_user_is_logged_out(fleet, alpha):
    fleet.openstack.removed.add("alpha")
    alpha.json("GET", "/vms", 401)


def test_guessing_is_limited_but_locks_no_operator_out(fleet, place):
    script, wrong = Script(*place), {"user": "alpha", "password": "no"}
    for number in range(logins.BY_BOTH + 2):
        status, claimed = 401 if number < logins.BY_BOTH else 429, f"10.0.0.{number}"
        script.json("POST", "/session", status, json=wrong, headers={"X-Forwarded-For": claimed})
    assert fleet.openstack.calls["log in"] == logins.BY_BOTH
    assert Script(*place, code=link()).get("/vms")["vms"]


def test_a_limit_ends_with_its_window():
    limiter = Limiter(60, iter([0, 59, 61]).__next__)
    limiter.count({"a": 1})
    with pytest.raises(TooMany):
        limiter.count({"a": 1})
    limiter.count({"a": 1})


def test_another_site_cannot_act(fleet, admin):
    path, body = "/actions/silence", {"pattern": "*"}
    for headers in ({CSRF: None}, {CSRF: "wrong"}, {"Origin": "https://127.0.0.1"}):
        admin.json("POST", path, 403, json=body, headers=headers)
    admin.json("POST", path, 415, data=body)
    admin.json("POST", path, 413, json={"pattern": "x" * 200_000})
    assert admin.get("/alerts")["now"]["silences"] == []
    for path in ("/overview", "/login", f"{API}/vms", "/nothing", "/static/live.js"):
        policy = admin.ask("GET", path).headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy
        assert "unsafe" not in policy


def test_an_outage_of_keystone_counts_as_no_failed_login(fleet, place):
    fleet.openstack.down, right = True, {"user": "alpha", "password": "alpha"}
    for _ in range(logins.BY_ADDRESS + 1):
        Script(*place).json("POST", "/session", 503, json=right)
    fleet.openstack.down = False
    assert Script(*place, **right).get("/vms")["vms"]


def test_a_browsers_cookie_is_no_bearer_token(place):
    browser, thief = Script(*place), Script(*place)
    browser.json(
        "POST", "/session", json={"code": link()}, headers={"Sec-Fetch-Site": "same-origin"}
    )
    assert browser.get("/vms")["vms"]
    thief.json(
        "GET", "/vms", 401, headers={"Authorization": f"Bearer {browser.http.cookies[COOKIE]}"}
    )


def test_renewals_end_at_a_limit_and_with_a_logout(place, monkeypatch):
    monkeypatch.setattr(logins, "RENEWED_SECONDS", 900)
    script = Script(*place, code=link(seconds=600))
    first = {"Authorization": f"Bearer {script.http.cookies[COOKIE]}"}
    limit = script.json("PUT", "/session", json={})["expires"]
    monkeypatch.setattr(logins, "RENEWED_SECONDS", 9000)
    assert time.time() + 600 < limit == script.json("PUT", "/session", json={})["expires"]
    Script(*place).json("DELETE", "/session", headers=first)
    script.json("GET", "/vms", 401)


def test_an_operators_link_has_only_the_fields_that_older_consoles_read():
    code = link()
    assert len(json.loads(sessions.Seal(TOKENS)._links.decrypt(code + "=" * (-len(code) % 4)))) == 8
