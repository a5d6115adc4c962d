"""The console of a cluster without OpenStack, a database or InfluxDB."""

import json

import pytest

from tests.lab import console
from tests.lab.harness import power
from tests.web import CSS, Script, assert_closed, browsing

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def web(cluster):
    console.await_sockets(cluster)
    return console.find(cluster)


@pytest.fixture(scope="module")
def browser(web, tmp_path_factory):
    """At n3's own address."""
    with browsing(tmp_path_factory.mktemp("profile"), web["urls"][-3:]) as made:
        made.log_in(f"{web['urls'][-1]}/login#{web['code']}")
        yield made


def test_every_server_has_it_unprivileged_and_closed(cluster, web):
    token = cluster.bob("ui", "--token", "web").stdout.strip()
    for url in web["urls"][-3:]:
        assert_closed(script := Script(url, web["ca_file"]))
        script.http.headers["Authorization"] = f"Bearer {token}"
        assert len(script.until("/hosts", lambda data, _: data)) == 3
    status = cluster.on("n1", "cat /proc/$(systemctl show -P MainPID bob-web)/status")
    assert "Uid:\t0" not in status
    assert "CapBnd:\t0000000000000000" in status


def test_an_action_in_the_browser_is_an_operation_with_its_user(cluster, browser):
    browser.tour("bare")
    browser.go("hosts/n2")
    browser.press("Drain for maintenance")
    browser.submit("bob maintain n2 --deadline 5m", deadline="5m")
    browser.press("Return to service")
    browser.submit("bob maintain n2 --off")
    listed = json.loads(cluster.bob("op", "ls", "--all", "-o", "json").stdout)["operations"]
    assert [e["kind"] for e in listed if e["requested_by"].endswith("(web)")] == ["maintain"] * 2


@pytest.mark.full
def test_the_page_tells_of_the_loss_of_its_own_server(cluster, web, browser):
    cluster.sound()
    browser.log_in(f"{web['urls'][-1]}/login#{console.find(cluster)['code']}")
    browser.tells("served by n3")
    power(cluster.sandbox, ["n3"], "off")
    try:
        browser.tells("n3 is down.")
        browser.tells("n3 failed: it responds on no network")
        assert browser.visible(CSS, "#server").text != "n3"
        assert "lose its quorum" in " ".join(cluster.bob("what-if", "n2").stdout.split())
    finally:
        power(cluster.sandbox, ["n3"], "on")
        cluster.sound()
    browser.go("incidents")
    browser.visible(CSS, "article:first-of-type .head .good")
    assert browser.script_errors() == []


@pytest.mark.full
def test_the_last_server_starts_it_and_takes_a_link_without_a_quorum(cluster, web, tmp_path):
    cluster.on("n3", "systemctl stop bob-web.service")
    power(cluster.sandbox, ["n1", "n2"], "off")
    try:
        with browsing(tmp_path, web["urls"][-1:]) as last:
            last.log_in(console.find(cluster)["link"])
            last.tells("2 hosts are down.")
            last.tells("Cluster state: missing.")
            last.inspect("no-quorum")
    finally:
        power(cluster.sandbox, ["n1", "n2"], "on")
        cluster.sound()
