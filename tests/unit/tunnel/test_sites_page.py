"""The manager's page: logins, stale and hostile sites, and the routes to it."""

import json
import time
from pathlib import Path

import pytest

from bob.waiting import wait_for
from tests.fakes.sites import KEY, serving, summary
from tunnel import clusters, configs, kept
from tunnel.clusters import Cluster, Refused, Settings
from tunnel.sites import logins, model, polling, server

TLS, TOKEN = Settings("m.test", 2222, "m.test", 443, "/pem"), clusters.TOKEN_PREFIX + "a" * 43


def until(page, **levels):
    wait_for(lambda: page.levels() == levels, what=str(levels), deadline=60)


def test_a_hanging_site_delays_nothing_and_keeps_its_last_summary(monkeypatch):
    monkeypatch.setattr(polling, "VIEWED_SECONDS", 0.5)
    with serving({"a": summary("a"), "b": summary("b"), "c": None}) as page:
        until(page, a="ok", b="ok", c="unknown")
        monkeypatch.setattr(polling, "ANSWER_SECONDS", 0.5)
        page.bodies["b"] = None
        until(page, a="ok", b="stale", c="unknown")
        found = json.loads(page.ask(f"{server.API}?q=VM1+shop")[1])["vms"]
        assert [(each["name"], each["stale"]) for each in found] == [
            ("a-vm1", False),
            ("b-vm1", True),
        ]
        assert "without stale sites: 12.50 EUR" in page.ask()[1]
        cached = polling.Poller("b", kept.clusters(page.folder)["b"], page.folder / "sites/b.json")
        assert len(cached.site.summary.vms) == 2
        assert cached.site.level(time.time() + model.FRESH_SECONDS) == "stale"


def test_a_hostile_site_breaks_nothing():
    markup = '"><script>\ud800\t'
    bodies = {
        "text": summary(markup, headline=markup, alerts=[markup], currency=markup, level=markup),
        "numbers": summary("n", cost=float("nan"), memory=10**400, hosts=markup, storage=0),
        "shape": summary("s", alerts=7),
        "deep": b"[" * 100_000,
    }
    with serving(bodies) as page:
        until(page, text="unknown", numbers="ok", shape="stale", deep="stale")
        wait_for(
            lambda: "&lt;script&gt;  -vm0" in page.ask("/?q=script")[1], what="it", deadline=60
        )
        assert "<script>" not in page.ask("/?q=%22%3E%3Cscript%3E")[1]


def test_only_a_fresh_link_logs_in():
    now = time.time()
    link = logins.issue(KEY, logins.LINK, now)
    with serving({"secret": summary("a")}) as page:
        for path in ("/", server.API, "/../host_key"):
            response, text = page.ask(path, Cookie=f"{server.COOKIE}={link}")
            assert (response.status, "secret" in text) == (401, False)
        cookie = page.ask("/login", "POST", **{"X-Code": link})[0].getheader("Set-Cookie")
        assert page.ask(Cookie=cookie.partition(";")[0])[0].status == 200
        old, foreign = (
            logins.issue(KEY, logins.LINK, now - 601),
            logins.issue("x", logins.LINK, now),
        )
        for code in (link, old, foreign, ""):
            assert page.ask("/login", "POST", **{"X-Code": code})[0].status == 401


def test_nothing_is_routed_or_stored_before_a_cluster_shares():
    known = {"a": Cluster(15001, TLS.public("a"))}
    assert "token" not in clusters.dump(known)
    assert "sites.m.test" not in configs.haproxy(Path(), TLS, known)
    clusters.set_token(known, TLS, "a", TOKEN)
    assert clusters.parse(clusters.dump(known)) == known
    assert all(
        e in configs.haproxy(Path(), TLS, known) for e in ("sites.m.test", "a-console.m.test")
    )
    for name in ("sites", "a-console"):
        with pytest.raises(Refused, match="address of a console"):
            clusters.invite(known, TLS, name, "key", 0)


@pytest.mark.parametrize(
    ("other", "settings", "token", "reason"),
    [
        ("b", TLS, TOKEN[:-1], "whole token"),
        ("b", TLS, "", "whole token"),
        ("b", Settings("m.test", 2222, "m.test", 80), TOKEN, "needs TLS"),
        ("sites", TLS, TOKEN, "has the address"),
        ("a-console", TLS, TOKEN, "has the address"),
    ],
)
def test_a_token_is_refused(other, settings, token, reason):
    known = {name: Cluster(0, TLS.public(name)) for name in ("a", other)}
    with pytest.raises(Refused, match=reason):
        clusters.set_token(known, settings, "a", token)


def test_a_new_invitation_has_the_managers_new_scheme():
    known = {"a": Cluster(15001, "http://own.example.net", "key")}
    assert clusters.invite(known, TLS, "a", "k", 0, again=True).public == "https://own.example.net"
