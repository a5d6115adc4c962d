"""The console of a whole cloud, in Chromium."""

from pathlib import Path

import pytest
import yaml

from bob.keys import ACTION_INPUTS
from tests.lab import console, day_two, tiny_guest
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, shown, tiny
from tests.lab.harness import LONG, await_true
from tests.web import CSS, PAGES, Script, assert_closed, browsing

pytestmark = [*MARKS[1:], pytest.mark.web]
MARIADB = "$(docker ps -qf name=^mariadb-)"
TINY = {"image": "tiny", "memory": "128MB", "disk": "1GB"}


@pytest.fixture(scope="module")
def web(cloud):
    tiny_guest.image(cloud.openstack())
    found = console.find(cloud.lab)
    assert cloud.shared in found["link"]
    return found


@pytest.fixture
def admin(cloud, web):
    return console.operator(cloud.lab)


@pytest.fixture
def browser(cloud, web, tmp_path):
    with browsing(tmp_path / "profile", web["urls"]) as made:
        made.log_in(console.find(cloud.lab)["link"])
        yield made


@pytest.fixture
def logins(cloud, tmp_path):
    found = []
    for user, project in (("dev1", "research"), ("dev2", "shop")):
        file = tmp_path / user
        cloud.bob("user", "add", user, "--project", project, "--cores", "1", "--file", str(file))
        (own,) = yaml.safe_load(file.read_text())["clouds"].values()
        found.append({"user": user, "password": own["auth"]["password"]})
    yield found
    for user, project in (("dev1", "research"), ("dev2", "shop")):
        cloud.bob("project", "rm", project, "--yes", "--accept", "data-loss")
        cloud.bob("user", "rm", user, "--yes")


def launch(browser, name, state="done", **more):
    browser.go("vms")
    browser.press("Launch a VM")
    browser.visible(CSS, "dialog pre")
    browser.inspect("launch")
    browser.submit(f"bob launch {name}", state, name=name, **TINY, **more)


def pending(requests):
    return [each["id"] for each in requests if each["state"] == "pending"]


def open_console(browser, name):
    browser.press(name)
    browser.press("Console")
    browser.driver.switch_to.frame(browser.visible(CSS, "iframe"))
    browser.tells("Connected to QEMU")
    browser.driver.switch_to.default_content()


def test_a_vm_from_its_launch_to_its_deletion(cloud, browser, admin, key, tmp_path):
    launch(browser, "wiki", key=Path(f"{key}.pub").read_text())
    open_console(browser, "wiki")
    frame, before = browser.visible(CSS, "iframe"), shown(cloud, "wiki")
    browser.press("Take a snapshot")
    browser.submit("bob vm snapshot wiki first", name="first")
    browser.visible(CSS, "#graphs canvas")
    browser.inspect("console")
    assert frame.is_displayed()  # live updates have left it alone
    browser.press("Roll back")
    browser.submit("bob vm rollback wiki")
    vm = before["id"]
    admin.run("vm-delete-snapshot", vm=vm, snapshot=admin.get(f"/vms/{vm}")["snapshots"][0]["id"])
    admin.run("vm-move", vm=vm)
    assert shown(cloud, "wiki")["host"] != before["host"]
    admin.run("vm-restart", vm=vm, hard=True)
    assert "qemu-guest-agent" in admin.run("vm-password", "failed", vm=vm, password="x")["error"]
    admin.run("vm-stop", vm=vm)
    admin.run("vm-resize", vm=vm, memory="192MB")
    admin.run("vm-add-disk", vm=vm, size="1")
    admin.run("vm-clone", vm=vm, name="copy")
    admin.run("vm-start", vm=vm)
    assert shown(cloud, "copy")["memory"] == 192
    with day_two.backup_target(cloud, tmp_path):
        browser.press("Back up now")
        browser.submit("bob vm backup wiki --target nas")
        browser.press("Restore")
        browser.submit("--as restored", name="restored")
        browser.go("backups")
        browser.inspect("backups")
    assert len(cloud.asked("vm", "disk", "ls", "restored")["disks"]) == 2
    browser.go(f"vms/{vm}")
    browser.press("Delete")
    browser.submit("bob vm rm wiki")
    browser.tells("There is no such VM")
    assert browser.script_errors() == []


def test_a_launch_is_not_repeated_by_the_next_leader(cloud, admin):
    leader, task = day_two.leader(cloud.lab), admin.act("launch", name="once", **TINY)["task"]
    admin.until(f"/tasks/{task}", lambda data, _: any(e.startswith("once:") for e in data["log"]))
    cloud.lab.on(leader, "systemctl kill -s KILL bob-agent")
    assert "interrupted" in admin.until(f"/tasks/{task}", lambda data, _: data["finished"])["error"]
    admin.until("/vms?q=once", lambda data, _: [vm["state"] for vm in data["vms"]] == ["running"])
    assert consul(cloud.lab).kv.keys(ACTION_INPUTS) == ()


def test_a_member_has_only_the_project_and_asks_for_more(
    cloud, web, browser, admin, logins, key, tmp_path
):
    place = web["urls"][0], web["ca_file"]
    tiny(cloud, key, "of-admin")  # which also creates the flavor
    browser.click(CSS, "#logout")
    browser.visible(CSS, "#login")
    browser.inspect("login")
    browser.fill(CSS, "[name=user]", "dev1")
    browser.fill(CSS, "[name=password]", logins[0]["password"] + "\n")
    browser.tells("There are no VMs yet.")
    launch(browser, "private")
    open_console(browser, "private")
    launch(browser, "second", "failed")
    browser.click(CSS, "dialog [data-form]")
    browser.submit("--cores 2", cores="2", reason="a second build machine")
    people = admin.until("/people", lambda data, _: pending(data["requests"]))
    admin.run("grant-quota", request=pending(people["requests"])[0])
    launch(browser, "second")
    browser.click(CSS, "nav [href^='/projects']")
    browser.tells("of 2")
    browser.tells(f"by {cloud.asked('project', 'requests')['requests'][-1]['decided_by']}")
    browser.inspect("quota")

    first, second = (Script(*place, **each) for each in logins)
    admin.run(
        "set-prices", currency="EUR", core_hour="0.02", memory_gib_hour="0.005", disk_gib_hour=0
    )
    first.until("/usage", lambda data, _: [e["project"] for e in data["projects"]] == ["research"])
    assert_closed(Script(*place))
    for verb, cores in (("grant", 3), ("refuse", 99)):
        second.act("request-quota", cores=cores)
        cloud.bob("project", verb, cloud.asked("project", "requests")["requests"][-1]["id"])
    quotas = {each["name"]: each["quota"] for each in cloud.asked("project", "ls")["projects"]}
    assert quotas["shop"]["cores"] == 3
    cloud.bob("user", "password", "dev2", "--file", str(tmp_path / "new"), "--yes")
    await_true(lambda: second.ask("GET", "/vms").is_redirect, what="a logout", deadline=LONG)


def test_the_operator_needs_no_database_and_no_influxdb(cloud, browser, admin):
    admin.until("/overview", lambda _, gaps: not gaps)
    try:
        for host in day_two.hosts(cloud.lab):
            cloud.lab.on(host, f"systemctl kill -s STOP bob-influxdb; docker pause {MARIADB}")
        admin.until("/overview", lambda _, gaps: {"VMs", "Load"} <= set(gaps))
        browser.log_in(console.find(cloud.lab)["link"])
        browser.tells("VMs: stale for")
        browser.inspect("outage")
        assert all(admin.ask("GET", f"/{page}").ok for page in PAGES)
        admin.run("silence", pattern="n1", duration="1m")
    finally:
        for host in day_two.hosts(cloud.lab):
            cloud.lab.on(
                host, f"systemctl kill -s CONT bob-influxdb; docker unpause {MARIADB}", check=False
            )
        cloud.lab.sound(deadline=3 * LONG)
    admin.until("/overview", lambda _, gaps: not gaps)
