"""A manager's token reads one summary, until it is revoked."""

from bob.tunnels import sharing
from tests.web import Script, walk
from tunnel.sites import model


def test_it_opens_only_the_summary(fleet, place):
    url, token = sharing.share(fleet.consul, "manager", "https://prod.example.net:8443")
    assert url == "https://prod-console.example.net:8443"
    assert not any(token.encode() in each.value for each in fleet.consul.kv.list(""))
    script = Script(*place)
    script.http.headers["Authorization"] = f"Bearer {token}"

    found = model.parse(script.json("GET", "/site"))
    assert (found.figures["hosts"], found.figures["memory_used"]) == (4, 8 * 4 * 2**30)
    assert found.vms[1].split("\t")[1:] == ["vm1", "running", "10.0.0.2", "beta", "n2"]
    assert [path for path, answer in walk(script) if answer.status_code not in (303, 401)] == [
        "/site"
    ]
    sharing.revoke(fleet.consul, "manager")
    script.json("GET", "/site", 401)
