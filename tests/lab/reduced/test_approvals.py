"""Requests and budgets, in Chromium and against OpenStack's API."""

from contextlib import ExitStack

from tests import directories
from tests.lab import console, day_two
from tests.lab.company import MARKS, TINY, code, eventually, vm_id
from tests.lab.everyday import shown
from tests.lab.monitored import await_message, receiving
from tests.web import CSS, browsing

pytestmark = MARKS
GROUPS = {"developers": ["dev1"], "leads": ["lead1"], "heads": ["head1"]}
MAPPED = "developers=member:store", "leads=project-admin:store", "heads=department-admin:Sales"


def await_mail(box, user, words):
    def found():
        return [e for e in box.mails if e["To"] == f"{user}@example.test" and words in e["Subject"]]

    (mail,) = eventually(found, f"a mail to {user}")
    return mail.get_content()


def refuses(company, token, line, body=None):
    return company.call(token, line, body).status_code == 403


def test_a_directory_user_with_totp_asks_for_a_vm_and_two_approvers_agree(cloud, company, tmp_path):
    with (
        directories.openldap(tmp_path / "ldap", company.address, GROUPS) as ldap,
        company.connected("corp", ldap, ldap.url, *(f"--map={each}" for each in MAPPED)),
        receiving(cloud) as (_, box),
        browsing(tmp_path / "profile", console.find(cloud.lab)["urls"]) as browser,
        ExitStack() as undo,
    ):
        cloud.bob("user", "require-totp", "--group", "corp/developers", "--yes")
        cloud.bob(
            "approval", "set", "launch", "--by=project-admin,department-admin", "--department=Sales"
        )
        undo.callback(cloud.bob, "approval", "rm", "launch", "--department=Sales")

        browser.enter(company.admin.url, **company.login("dev1"))
        secret = browser.visible(CSS, "#enrollment code").text
        browser.inspect("enrollment")
        browser.fill(CSS, "[name=totp]", code(secret) + "\n")
        browser.press("Launch a VM")
        browser.fill(CSS, "#reason input", "for the <spring> sale")
        browser.inspect("ask")
        browser.submit("--memory 160MB", name="shop", **TINY | {"memory": "160MB"})
        token = company.token("corp/dev1", "store", code(secret))
        assert refuses(company, token, "POST nova/servers", company.new_server())

        for approver in ("lead1", "head1"):
            assert "shop" not in cloud.bob("vm", "ls")
            mail = await_mail(box, approver, "Approval needed: Launch shop")
            assert "for the <spring> sale" in mail
            browser.enter(mail.split()[-1], **company.login(approver))
            browser.press("Approve")
            browser.submit("agreed", comment="agreed")
        await_mail(box, "dev1", "Done: Launch shop")
        browser.inspect("request")
        for page in (
            "people",
            "requests",
            "audit",
            "account",
            f"projects/{company.projects['store']}",
        ):
            browser.go(page)
            browser.inspect(f"department-{page.split('/')[0]}")

        browser.enter(company.admin.url, **company.login("dev1"))
        browser.fill(CSS, "[name=totp]", code(secret) + "\n")
        browser.shows("shop", "running")
        assert shown(cloud, "shop")["memory"] == 160  # although there was no such flavor
        assert "approved by corp/lead1, corp/head1" in cloud.bob("audit", "shop", "-o", "csv")
        browser.log_in(console.find(cloud.lab)["link"])
        browser.tour("company")


def test_each_kind_is_enforced_by_openstack_and_runs_once_approved(cloud, company):
    company.add_user("asker", project="store")
    member, token = company.script("asker"), company.token("asker", "store")
    member.run("launch", name="old", **TINY)
    vm, leader = vm_id(member, "old"), day_two.leader(cloud.lab)
    with ExitStack() as undo:
        for kind in ("delete", "disk", "resize"):
            cloud.bob("approval", "set", kind, "--by=admin", "--project=store")
            undo.callback(cloud.bob, "approval", "rm", kind, "--project=store")
        resize = f"POST nova/servers/{vm}/action", {"resize": {"flavorRef": "none"}}
        eventually(lambda: refuses(company, token, *resize), "the policy")
        assert refuses(company, token, "POST cinder/volumes", {"volume": {"size": 1}})
        assert refuses(company, token, f"DELETE nova/servers/{vm}")

        def approved(action, **fields):
            request = member.act(action, vm=vm, **fields)["request"]
            cloud.lab.on(leader, "systemctl stop bob-agent")  # the next leader finds it
            cloud.bob("request", "approve", request)
            cloud.lab.on(leader, "systemctl start bob-agent")
            found = member.until(
                f"/requests/{request}", lambda d, _: d["request"]["state"] in ("done", "failed")
            )
            assert found["request"]["state"] == "done", found

        approved("vm-add-disk", size="1")
        approved("vm-resize", memory="144MB")
        assert len(cloud.asked("vm", "disk", "ls", "old")["disks"]) == 2
        assert shown(cloud, "old")["memory"] == 144
        approved("vm-delete")


def test_a_used_up_budget_blocks_new_resources_and_stops_nothing(cloud, company, tmp_path):
    company.add_user("spender", project="store", role="project-admin", email="spender@example.test")
    member, token = company.script("spender"), company.token("spender", "store")
    member.run("launch", name="paid", **TINY)
    member.run("vm-add-disk", vm=(vm := vm_id(member, "paid")), size="1")
    member.run("vm-snapshot", vm=vm)
    dear = dict.fromkeys(
        ("core_hour", "volume_gib_hour", "snapshot_gib_hour", "floating_ip_hour"), 3600
    )
    company.admin.act("set-prices", currency="EUR", memory_gib_hour=0, disk_gib_hour=0, **dear)
    with receiving(cloud) as (hook, box), ExitStack() as undo:
        cloud.bob("budget", "set", "store", "1")
        undo.callback(cloud.bob, "budget", "rm", "store", "--yes")
        await_mail(box, "spender", "of its budget of 1.00 EUR")
        await_message(hook, "Sales/store has spent")
        assert "budget" in member.act("launch", 409)["error"]
        outside = next(company.openstack.network.networks(is_router_external=True))
        for line, body in (
            ("POST nova/servers", company.new_server()),
            (f"POST nova/servers/{vm}/action", {"createImage": {"name": "x"}}),
            ("POST cinder/volumes", {"volume": {"size": 1}}),
            ("POST glance/images", {"name": "x"}),
            ("POST neutron/floatingips", {"floatingip": {"floating_network_id": outside.id}}),
        ):
            assert refuses(company, token, line, body), line
        member.run("vm-restart", vm=vm, hard=True)
        cloud.bob("budget", "set", "store", "1000000")
        eventually(lambda: company.call(token, "POST glance/images", {"name": "x"}).ok, "its end")

    def kinds():
        found = cloud.asked("usage", "--project", company.projects["store"])["kinds"]
        return {each["kind"] for each in found if each["cost"]}

    cloud.lab.on(day_two.leader(cloud.lab), "systemctl restart bob-agent")  # it polls at once
    eventually(lambda: kinds() == {"vm", "volume", "snapshot", "floating_ip"}, "a whole bill")
