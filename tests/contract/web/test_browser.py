"""The pages' scripts in Chromium, on a simulated fleet."""

from contextlib import ExitStack
from unittest.mock import patch

from selenium.webdriver import ActionChains
from selenium.webdriver.common.by import By

from bob.actions.users import Role
from bob.errors import Temporary
from bob.operations.record import ConsulStore
from bob.whatif.scenario import after, parse
from tests.fakes.fleet import Fleet, link, serving
from tests.web import CSS, browsing


def test_search_what_if_a_safety_check_and_a_lost_server(tmp_path):
    fleet = Fleet(4, 150)
    with ExitStack() as server:
        url, _ = server.enter_context(serving(fleet, tmp_path))
        with browsing(tmp_path / "profile", [url]) as browser:
            browser.log_in(f"{url}/login?next=//127.0.0.1:1/#{link()}")
            assert browser.driver.current_url == f"{url}/overview"
            browser.go("vms")
            browser.tells("Page 1 of 2")
            ActionChains(browser.driver).send_keys("/vm149").perform()
            browser.visible(By.XPATH, "//tbody[count(tr)=1]//a[.='vm149']")
            assert browser.driver.switch_to.active_element.get_property("value") == "vm149"

            browser.go("what-if")
            browser.visible(CSS, "select").send_keys("the")
            browser.tells("If the mgmt network fails")

            fleet.seen = after(fleet.seen, parse("n3", fleet.seen))
            browser.go("hosts/n2")
            with patch.object(fleet, "view", side_effect=Temporary("Consul has no leader")):
                browser.press("Drain for maintenance")
                browser.tells("Consul has no leader")
            browser.visible(CSS, "[value=quorum-loss]")  # the preview is retried
            for box in browser.driver.find_elements(CSS, "[name=accept]"):
                box.click()
            browser.click(CSS, "dialog .primary")
            browser.visible(CSS, "dialog [data-state=pending]")
            assert "quorum-loss" in ConsulStore(fleet.consul).list()[0].accepted

            server.close()
            browser.tells("Reconnecting.")
            assert browser.script_errors() == []


def test_a_login_goes_on_only_to_a_page_of_its_role(tmp_path):
    with (
        serving(Fleet(3, 1), tmp_path) as (url, _),
        browsing(tmp_path / "profile", [url]) as browser,
    ):
        for role, page in ((Role.ADMIN, "hosts"), (Role.WALL, "wall")):
            browser.log_in(f"{url}/login?next=/hosts#{link(role)}")
            assert browser.driver.current_url == f"{url}/{page}"


def test_an_update_keeps_the_users_choices_and_a_dialog_says_why_it_has_no_form(tmp_path):
    fleet = Fleet(4, 3)
    with ExitStack() as server:
        url, _ = server.enter_context(serving(fleet, tmp_path))
        with browsing(tmp_path / "profile", [url]) as browser:
            browser.log_in(f"{url}/login#{link()}")
            browser.go("vms")
            browser.click(CSS, "[data-pick]")
            fleet.openstack.down = True
            browser.click(CSS, "#gaps summary")
            fleet.seen = after(fleet.seen, parse("n2", fleet.seen))
            browser.visible(By.XPATH, "//tr[.//a='vm1'][contains(., 'down')]")
            browser.visible(CSS, "#gaps details[open]")
            browser.visible(CSS, "[data-pick]:checked")
            browser.tells("1 selected")

            browser.go("hosts/n2")
            button = browser.visible(CSS, "[data-form]")
            ask = "arguments[0].dataset.form = '/nonesuch'; arguments[0].click()"
            browser.driver.execute_script(ask, button)
            browser.visible(By.XPATH, "//dialog//h1")
            browser.click(CSS, "dialog > footer button")
            server.close()
            button.click()
            browser.tells("The server did not respond.")
            assert browser.script_errors() == []
