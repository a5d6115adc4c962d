"""A browser logs in to the web interfaces of Consul and Nomad, and sees the cluster."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from selenium.webdriver.common.by import By

from bob.provision.agents import NOMAD_HTTP_PORT, consul_agent
from inventory import NetworkName
from tests.browser import Browser, spki
from tests.lab.harness import Lab

pytestmark = pytest.mark.cli


@pytest.fixture(scope="module")
def browser(cluster: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    mgmt = cluster.sandbox.node("n1").addresses["mgmt"]
    ports = (consul_agent(NetworkName.MGMT).https_port, NOMAD_HTTP_PORT)
    made = Browser(tmp_path_factory.mktemp("profile"), [spki(mgmt, port) for port in ports])
    yield made
    made.driver.quit()


def address(cluster: Lab, port: int) -> str:
    return f"https://{cluster.sandbox.node('n1').addresses['mgmt']}:{port}"


def test_consuls_interface_shows_nodes_and_services(cluster: Lab, browser: Browser) -> None:
    base = address(cluster, consul_agent(NetworkName.MGMT).https_port)
    token = cluster.bob("ui", "--token", "consul").stdout.strip()
    browser.open(f"{base}/ui/")
    browser.click(By.XPATH, "//button[@type='button'][normalize-space()='Log in']")
    browser.fill(By.CSS_SELECTOR, "input[name='auth[SecretID]']", token)
    browser.click(By.XPATH, "//button[@type='submit'][normalize-space()='Log in']")
    browser.visible(By.LINK_TEXT, "Overview")  # only for those who may see the servers
    browser.open(f"{base}/ui/")
    browser.shows("consul", "nomad", "nomad-client")
    assert urlsplit(browser.driver.current_url).path.endswith("/services")
    browser.click(By.LINK_TEXT, "Nodes")
    browser.shows(*(node.name for node in cluster.sandbox.nodes))


@pytest.mark.full
def test_consuls_interface_says_what_to_do_about_a_pulled_nic(
    cluster: Lab, browser: Browser
) -> None:
    name, base = cluster.sandbox.name, address(cluster, consul_agent(NetworkName.MGMT).https_port)
    cluster.bob("sandbox", "fault", "nic", "n2", "storage", "--name", name)
    try:
        browser.open(f"{base}/ui/{name}-mgmt/nodes/n2/health-checks")
        browser.tells("nodecheck")
        browser.tells("has no link")
        browser.tells("Check the cable of")
    finally:
        cluster.bob("sandbox", "fault", "clear", "nic:n2:storage", "--name", name)
    cluster.sound()


@pytest.mark.full
def test_nomads_interface_shows_the_clients(cluster: Lab, browser: Browser) -> None:
    base = address(cluster, NOMAD_HTTP_PORT)
    token = cluster.bob("ui", "--token", "nomad").stdout.strip()
    browser.open(f"{base}/ui/settings/tokens")
    browser.click(By.XPATH, "//button[normalize-space()='Sign Out']")  # of the anonymous token
    browser.fill(By.ID, "token-input", token)
    browser.click(By.XPATH, "//button[normalize-space()='Sign in with secret']")
    browser.visible(By.XPATH, "//button[normalize-space()='Sign Out']")
    browser.open(f"{base}/ui/clients")
    browser.shows("Ready", *(node.name for node in cluster.sandbox.nodes))
