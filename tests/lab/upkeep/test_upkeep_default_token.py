"""Consul 1.14 needs a default token for DNS. Later versions have none, so Bob must not use it."""

import pytest
import requests

from bob.clients.consul import Consul
from bob.provision import agents
from inventory import NetworkName
from tests.lab.harness import LONG, await_true
from tests.lab.upkeep_site import NODES, await_rest, known, with_token

pytestmark = [pytest.mark.keys, pytest.mark.full]


def set_default_token(lab, token):
    management = known(lab).consul_management[NetworkName.MGMT].get_secret_value()
    for node in lab.sandbox.nodes:
        url = f"https://{node.addresses['mgmt']}:{agents.consul_agent(NetworkName.MGMT).https_port}"
        agent = Consul(url, management, lab.folder / "pki/consul-ca.pem")
        agent.http.request("PUT", "/v1/agent/token/default", body={"Token": token})


def test_daemons_and_the_load_balancer_work_without_anonymous_reads(three):
    had_one = with_token(three, "").catalog.service("consul")
    set_default_token(three, "")
    try:
        assert not with_token(three, "").catalog.service("consul")
        for node in NODES:
            three.on(node, "systemctl restart bob-agent healthcheck nomad")
        await_rest(three)
        three.bob("deploy", "demo", "--yes")
        url = f"http://{three.sandbox.node('n1').addresses['mgmt']}:8080/demo/"
        await_true(lambda: requests.get(url, timeout=LONG).ok, what=url, deadline=LONG)
        for service in ("demo", "haproxy"):
            three.bob("undeploy", service, "--yes")
    finally:
        set_default_token(three, known(three).dns.get_secret_value() if had_one else "")
