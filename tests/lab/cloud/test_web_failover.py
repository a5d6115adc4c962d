"""The web console through the loss of the host that serves it."""

import pytest

from tests.lab import console
from tests.lab.everyday import MARKS, removing_new_vms, tiny
from tests.web import CSS, browsing

pytestmark = [*MARKS[1:], pytest.mark.web]


@pytest.fixture
def browser(cloud, key, tmp_path):
    """The operator's browser, on a cloud with five VMs."""
    with removing_new_vms(cloud):
        tiny(cloud, key, "web", "--count", "5")
        web = console.find(cloud.lab)
        assert cloud.shared in web["link"]
        with browsing(tmp_path / "profile", web["urls"]) as made:
            made.log_in(web["link"])
            yield made


def fits(service, predicted, before):
    """A single instance can go to either of the two hosts."""
    (fate,) = [e for e in predicted["services"] if e["name"] == service["name"]] or [{"to": []}]
    there = service["desired"] == 1 or set(fate["to"]) <= set(service["hosts"])
    fewer = fate.get("outcome") in ("degraded", "stops")
    return there and service["healthy"] == before[service["name"]] - fewer


def test_the_serving_host_loses_power_as_predicted(cloud, browser):
    admin = console.operator(cloud.lab)
    host = browser.visible(CSS, "#server").text
    predicted = cloud.asked("what-if", host)
    assert {each["outcome"] for each in predicted["vms"]} == {"restarts"}
    one = f"vms/{predicted['vms'][0]['id']}"
    browser.tells("Any one host may fail")
    before = {row["name"]: row["desired"] for row in admin.get("/services")}
    browser.tour("healthy", one)
    browser.go("overview")
    admin.http.close()  # its keep-alive connection would end with the host
    with cloud.without(host):
        browser.tells(f"{host} is down.")
        browser.inspect("failover")
        browser.tells("running again after")
        incident = admin.get("/incidents")["incidents"][0]
        assert incident["proof"] in predicted["steps"][0]
        assert {vm["name"] for vm in incident["vms"]} == {vm["name"] for vm in predicted["vms"]}
        admin.until(f"/vms?q={host}", lambda data, _: not data["vms"])
        print("predicted:", predicted["vms"], "happened:", incident["vms"])
        admin.until("/services", lambda rows, _: all(fits(row, predicted, before) for row in rows))
        browser.tour("degraded", one)
    browser.go("overview")
    browser.tells("would be back in about")
    browser.inspect("recovered")
