"""Clients of the web console: a script, a browser, and a walk over every route."""

import os
import re
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from urllib.parse import urlsplit

import requests
from selenium.webdriver.common.by import By

from bob.errors import DeadlinePassed
from bob.state.node_context import NodeContext
from bob.state.operator_context import Tokens
from bob.waiting import wait_for
from bob.web import app
from bob.web.visit import API, CSRF
from tests.browser import DEADLINE, Browser, spki

CSS = By.CSS_SELECTOR
PUBLIC = {("GET", "/login"), ("POST", f"{API}/session")}
PAGES = (
    "overview", "wall", "vms", "hosts", "hosts/n2", "storage", "services", "backups", "alerts",
    "people", "usage", "what-if", "incidents", "tasks", "images", "users", "requests", "audit",
    "account", "metal", "placement", "vmware",
)  # fmt: skip


class Script:
    def __init__(self, url, ca, **login):
        self.url, self.http = url, requests.Session()
        self.http.trust_env, self.http.verify = False, ca
        self.performed = set()
        if login:
            self.http.headers[CSRF] = self.json("POST", "/session", json=login)["csrf"]

    def ask(self, method, path, **more):
        more = {"timeout": DEADLINE, "allow_redirects": False} | more
        return self.http.request(method, self.url + path, **more)

    def json(self, method, path, status=200, **more):
        answer = self.ask(method, API + path, **more)
        assert answer.status_code == status, answer.text
        return answer.json()

    def get(self, path):
        return self.json("GET", path)["data"]

    def until(self, path, holds):
        """`holds` gets the data, and the names of the gaps."""

        def held():
            found = self.ask("GET", API + path).json()
            return (
                "data" in found
                and holds(found["data"], [g["what"] for g in found["gaps"]])
                and found
            )

        try:
            return wait_for(held, what=path, deadline=DEADLINE, interval=0.2)["data"]
        except DeadlinePassed:
            raise AssertionError(self.ask("GET", API + path).text) from None

    def act(self, action, status=200, query="", **body):
        found = self.json("POST", f"/actions/{action}?{query}", status, json=body)
        self.performed |= {action} if found.get("task") else set()
        return found

    def run(self, action, state="done", **body):
        task = self.act(action, **body)["task"]
        found = self.until(f"/tasks/{task}", lambda data, _: data["state"] in ("done", "failed"))
        assert found["state"] == state, found
        return found


@cache
def routes():
    """From the application itself, so that none is forgotten."""
    site = app.Site(NodeContext("", {}, (), credentials=Tokens("", "", "", {"mgmt": ""})), "")
    found = app.create(site).routes
    assert [each.path for each in found if not hasattr(each, "methods")] == ["/static"]
    return sorted({(m, e.path) for e in found for m in getattr(e, "methods", ())} - PUBLIC)


def walk(script, skipped=()):
    """Yield each route with its response to an empty request."""
    for method, path in routes():
        if (short := path.removeprefix(API)) not in skipped:
            yield short, script.ask(method, re.sub(r"{\w+}", "x", path))


def content(answer):
    """The text without the session's random tokens, in which any short name turns up."""
    return re.sub(r'data-(csrf|handover)="[^"]*"', "", answer.text)


def assert_closed(script):
    found = list(walk(script))
    assert len(found) > 70
    for path, answer in found:
        assert answer.status_code == 401 or answer.headers["Location"].startswith("/login"), path


class Console(Browser):
    def go(self, path):
        self.open(f"https://{urlsplit(self.driver.current_url).netloc}/{path}")
        self._wait(lambda driver: not driver.find_elements(By.ID, "loading"), "all data")

    def log_in(self, link):
        self.open(link)
        self.visible(CSS, "main[data-live]")

    def enter(self, url, user, password):
        """Open a page without a session, and type a password."""
        self.open("about:blank")
        self.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        self.open(url)
        self.fill(CSS, "[name=user]", user)
        self.fill(CSS, "[name=password]", password + "\n")

    def press(self, text):
        self.click(By.XPATH, f"//main//*[self::a or self::button][normalize-space()={text!r}]")

    def submit(self, command, state="done", **fields):
        """Fill in the open dialog, see its command, and follow its task."""
        for name, value in fields.items():
            if (field := self.visible(CSS, f"dialog [name={name}]")).tag_name == "select":
                field.send_keys(value)
            else:
                self.fill(CSS, f"dialog [name={name}]", value)
        self.visible(By.XPATH, f"//dialog//form[@data-shown]//pre[contains(., {command!r})]")
        self.confirm(state)

    def confirm(self, state="done"):
        self.click(CSS, "dialog form .primary")
        end = self.visible(CSS, "dialog :is([data-state=done], [data-state=failed], form .bad)")
        assert end.get_attribute("data-state") == state, self.visible(CSS, "dialog").text
        if state == "done":
            self.click(CSS, "dialog > footer button")

    def script_errors(self):
        """Also violations of the content security policy; not failed requests, or noVNC's own."""
        others = re.compile(r"/nova-console/|htmx:error: (Failed to fetch|network error|timeout)")
        logged = (each for each in self.errors() if each["source"] != "network")
        return [each["message"] for each in logged if not others.search(each["message"])]

    def inspect(self, name):
        """It fits a desktop and a phone. BOB_SCREENSHOTS is a directory for pictures of both."""
        driver = self.driver
        for device, width, theme in (("phone", 390, "dark"), ("desktop", 1280, "light")):
            size = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
            driver.execute_script(f"document.documentElement.dataset.theme = {theme!r}")
            driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
            driver.execute_script("dispatchEvent(new Event('resize'))")
            page = driver.find_element(By.TAG_NAME, "html")
            assert page.get_property("scrollWidth") <= width, (name, device)
            if directory := os.environ.get("BOB_SCREENSHOTS"):
                size["height"] = min(page.get_property("scrollHeight"), 1600)
                driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
                driver.save_screenshot(Path(directory, f"{name}-{device}.png"))

    def tour(self, state, *more):
        for page in (*PAGES, *more):
            self.go(page)
            if self.driver.find_elements(By.ID, "graphs"):
                self.visible(CSS, "#graphs :is(canvas, .notice)")
            assert "Internal error" not in self.driver.page_source, page
            self.inspect(f"{state}-{page.split('/')[0]}{'-one' * ('/' in page)}")
        errors = self.script_errors()
        assert not errors, errors


@contextmanager
def browsing(profile, urls, *flags):
    made = Console(
        profile, [spki(each.hostname, each.port) for each in map(urlsplit, urls)], *flags
    )
    try:
        yield made
    finally:
        made.driver.quit()
