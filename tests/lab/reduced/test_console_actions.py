"""Uploads and selections in Chromium, and every action of the console once."""

import socket
from contextlib import suppress
from pathlib import Path

import pytest
from requests.adapters import HTTPAdapter, Retry

from bob.actions.registry import ACTIONS
from bob.backups.target import new_key
from bob.identity.totp import new_secret
from bob.keys import DUE_UPLOADS
from tests import directories
from tests.disks import ova
from tests.lab import busybox_guest, console, day_two, ssh_guest, tiny_guest
from tests.lab.company import MARKS, code, eventually, vm_id
from tests.lab.end_state import consul
from tests.lab.everyday import await_console, inside, shown
from tests.receivers import webhook
from tests.web import CSS, browsing

pytestmark = [*MARKS, pytest.mark.web]


def actions_of(*modules):
    return {name for name, kind in ACTIONS.items() if kind.__module__.split(".")[-1] in modules}


OF_VMS = actions_of("vms", "vm_settings", "bulk", "images") - {"vm-move-disk"}
OF_STORAGE = actions_of("storage", "tiers") | {"vm-move-disk"}  # see tests/lab/storage
OF_K8S = actions_of("k8s")  # see tests/lab/k8s
OF_NETWORKS = actions_of("balancers", "routers", "vm_services")  # see tests/lab/network
OF_THE_ESTATE = actions_of("metal", "placement", "vmware")  # each has its own file here
OF_BACKUPS_AND_ALERTS, OF_HOSTS = actions_of("backups", "targets"), actions_of("cluster")


@pytest.fixture(scope="module")
def member(company):
    company.add_user("worker", project="store")
    return company.script("worker")


def test_a_member_uploads_an_iso_and_an_ova_and_deletes_both_vms_at_once(
    cloud, company, member, tmp_path
):
    iso = busybox_guest.iso(tmp_path).rename(tmp_path / "Setup Linux (ü).iso")
    (tmp_path / "vm").mkdir()
    appliance = ova(tmp_path, busybox_guest.disk(tmp_path / "vm"))
    with browsing(tmp_path / "profile", console.find(cloud.lab)["urls"]) as browser:
        browser.enter(f"{member.url}/images", **company.login("worker"))
        browser.press("Upload an ISO or image")
        browser.visible(CSS, "[type=file]").send_keys(str(iso))
        browser.driver.set_network_conditions(latency=0, throughput=iso.stat().st_size // 20)
        browser.click(CSS, "dialog .primary")
        eventually(
            lambda: browser.visible(CSS, "#upload progress").get_property("value") > 0.1, "progress"
        )
        browser.inspect("upload")
        assert consul(cloud.lab).kv.keys(DUE_UPLOADS)
        browser.click(CSS, "dialog form [data-close]")
        browser.driver.delete_network_conditions()
        own = {"owner": company.projects["store"], "is_hidden": True}
        eventually(lambda: not list(company.openstack.image.images(**own)), "no half upload")

        browser.press("Upload an ISO or image")
        browser.visible(CSS, "[type=file]").send_keys(str(iso))
        browser.confirm()
        browser.click(CSS, "[data-form*='image=Setup']")
        browser.submit("bob launch installed", memory="512MB", disk="2GB", name="installed")
        await_console(cloud, shown(cloud, "installed"), "ready:")
        browser.go("vms")
        browser.press("Import an OVA")
        browser.visible(CSS, "[type=file]").send_keys(str(appliance))
        browser.fill(CSS, "dialog [name=name]", "imported")
        browser.confirm()
        await_console(cloud, shown(cloud, "imported"), "ready:")

        browser.press("Load")
        browser.visible(CSS, "[aria-sort] [href*=cpu_percent]")
        browser.shows("imported", "installed", "%")
        browser.click(CSS, "#pick-all")
        browser.tells("2 selected")
        browser.inspect("selection")
        browser.press("Delete")
        browser.submit("bob vm rm i")
        browser.tells("There are no VMs yet.")
        assert browser.script_errors() == []
    cut = member.json("PUT", "/uploads?name=cut.ova", data=appliance.read_bytes()[:100_000])
    assert "truncated" in member.run("import-vm", "failed", upload=cut["id"])["error"]
    assert not list(company.openstack.image.images(**own))
    assert "quota" in member.json("GET", f"/uploads/check?name=a&size={41 << 30}", 400)["error"]


def accepts(address, port):
    with suppress(OSError), socket.create_connection((address, port), 3):
        return True
    return False


def test_the_actions_on_vms(cloud, company, member, key, tmp_path):
    admin = company.admin
    ssh_guest.add(cloud, tmp_path)
    member.run(
        "launch",
        name="server",
        image=ssh_guest.NAME,
        memory="256MB",
        disk="1GB",
        key=Path(f"{key}.pub").read_text(),
    )
    vm, address = vm_id(member, "server"), shown(cloud, "server")["address"]
    assert address in {each.floating_ip_address for each in company.openstack.network.ips()}
    eventually(lambda: accepts(address, 22), "SSH")
    member.run("vm-close", vm=vm, ports="22")
    eventually(lambda: not accepts(address, 22), "a closed port")
    member.run("vm-open", vm=vm, ports="20-30, 53/udp", source=company.address)
    eventually(lambda: accepts(address, 22), "an open port")
    (nic,) = cloud.asked("vm", "close", "server", "25")["nics"]
    assert {"20-24/tcp", "26-30/tcp", "53/udp", "icmp"} < {each["ports"] for each in nic["rules"]}
    member.run("vm-add-nic", vm=vm)
    assert "eth1" in inside(cloud, "server", "ls /sys/class/net", "--key", key)
    member.run("vm-label", vm=vm, tags="web, grün", notes="The <shop>")
    member.until("/vms?q=grün", lambda data, _: [e["notes"] for e in data["vms"]] == ["The <shop>"])
    with browsing(tmp_path / "profile", console.find(cloud.lab)["urls"]) as browser:
        browser.enter(f"{member.url}/vms/{vm}", **company.login("worker"))
        browser.tells("26-30/tcp")
        browser.inspect("vm")
    member.run(
        "vm-remove-nic", vm=vm, mac=cloud.asked("vm", "nic", "ls", "server")["nics"][1]["mac"]
    )
    assert len(cloud.asked("vm", "nic", "ls", "server")["nics"]) == 1
    recorder = "printf '#!/bin/sh\\ncat >/set' >/bin/chpasswd; chmod +x /bin/chpasswd"
    inside(cloud, "server", recorder, "--key", key)  # this guest has no chpasswd
    member.run("vm-password", vm=vm, password="new")
    assert inside(cloud, "server", "cat /set", "--key", key) == ["root:new"]
    member.run("vm-delete", vm=vm)

    def uploaded():
        return admin.json("PUT", "/uploads?name=own.vhdx", data=tiny_guest.disk("vhdx"))["id"]

    admin.run("add-image", upload=uploaded())
    admin.run("delete-image", image=company.openstack.image.find_image("own.vhdx").id)
    admin.run("import-vm", upload=uploaded(), name="one", memory="128MB")
    vm = vm_id(admin, "one")
    admin.run("vm-snapshot", vm=vm)
    (snapshot,) = admin.until(f"/vms/{vm}", lambda data, _: data["snapshots"])["snapshots"]
    for action in ("vm-rollback", "vm-delete-snapshot"):
        admin.run(action, vm=vm, snapshot=snapshot["id"])
    for action, fields in (
        ("vm-move", {}),
        ("vm-restart", {"hard": True}),
        ("vm-stop", {}),
        ("vm-resize", {"memory": "192MB"}),
        ("vm-add-disk", {"size": "1"}),
        ("vm-clone", {"name": "two"}),
        ("vm-start", {}),
    ):
        admin.run(action, vm=vm, **fields)
    both = [vm, vm_id(admin, "two")]
    for action, states in (
        ("restart", {"runs"}),
        ("stop", {"is off"}),
        ("start", {"runs"}),
        ("delete", set()),
    ):
        admin.run(f"vms-{action}", vms=both)
        assert {
            e["state"] for e in cloud.asked("vm", "ls")["machines"] if e["id"] in both
        } == states
    assert OF_VMS - admin.performed - member.performed == set()


def test_the_actions_on_backups_and_alerts(cloud, company, key, tmp_path):
    admin = company.admin
    with webhook(company.address) as hook:
        admin.run("add-alert-target", url=hook.url, name="chat")
        admin.run("test-alerts")
        eventually(lambda: hook.calls, "a test message")
        admin.run("remove-alert-target", name="chat")
    ssh_guest.add(cloud, tmp_path)
    day_two.install_kernel(cloud.lab, "n1")
    (vm,) = cloud.asked("launch", "saved", "--key", key, *ssh_guest.SIZE)["machines"]
    with day_two.outside(cloud.lab, tmp_path) as (url, *_):
        login, recovery = (tmp_path / "login").read_text(), new_key()
        admin.run(
            "add-backup-target",
            name="nas",
            url=url,
            sftp_key=login,
            recovery_key=recovery,
            stored=True,
        )
        try:
            admin.run("back-up", vm=vm_id(admin, "saved"))
            which = {
                "target": "nas",
                "subject": vm["id"],
                "backup": admin.get(f"/backups/{vm['id']}")[0]["id"],
            }
            admin.run("verify-backups")
            admin.run("drill")
            admin.run("restore", name="again", **which)
            admin.run("open-backup", **which)
            admin.run("schedule-backups", every="off", keep="3d")
            admin.run("schedule-backups", every="off", vm=vm["id"])
            (target,) = cloud.asked("backups", "target", "ls")["targets"]
            assert (target["keep"], len(target["policies"])) == ({"d": 3}, 1)
        finally:
            admin.run("remove-backup-target", target="nas")
    exported = admin.ask("GET", "/api/v1/audit.csv").text
    assert "Add the backup target nas" in exported
    assert not [each for each in (recovery, "PRIVATE KEY", "s3cr3t") if each in exported]
    assert OF_BACKUPS_AND_ALERTS - admin.performed == set()


def test_the_actions_on_people(cloud, company, member, tmp_path):
    admin = company.admin
    company.undo.callback(cloud.bob, "project", "rm", "new", "--yes")
    admin.run("add-project", name="new")
    admin.run("set-quota", project=company.projects["store"], cores=7)
    admin.run("set-department-quota", department="Sales", off=True)
    admin.run("set-prices", currency="EUR", core_hour=1, memory_gib_hour=0, disk_gib_hour=0)
    admin.run("set-budget", project="store", amount=10**9)
    admin.run("remove-budget", project="store")
    admin.run("set-approval", kind="quota", by="admin")
    for who, action, state in (
        (admin, "comment", "pending"),
        (member, "withdraw", "withdrawn"),
        (admin, "refuse", "refused"),
        (admin, "refuse-quota", "refused"),
        (admin, "grant-quota", "done"),
        (admin, "approve", "done"),
    ):
        who.run(
            action,
            request=(ident := member.act("request-quota", cores=8)["request"]),
            comment="noted",
        )
        member.until(f"/requests/{ident}", lambda data, _, it=state: data["request"]["state"] == it)
    admin.run("remove-approval", kind="quota")

    company.add_user("visitor", project="store")
    admin.run("set-email", user="visitor", email="visitor@example.test")
    for action in ("add-role", "remove-role"):
        admin.run(action, user="visitor", role="auditor")
    admin.run("disable-user", user="visitor")
    company.refusal("visitor")
    admin.run("enable-user", user="visitor")
    company.passwords["visitor"] = admin.act("reset-password", user="visitor")["secrets"][
        "password"
    ]
    eventually(
        lambda: company.call(company.token("visitor"), "GET keystone/auth/projects").ok, "a login"
    )
    own = company.script("visitor")
    own.act("add-token", name="a")
    own.act("revoke-token", name="a")
    own.act("enroll-totp", totp_secret=(secret := new_secret()), code=code(secret))
    admin.run("reset-totp", user="visitor")
    (again := company.script("visitor")).act(
        "change-password", current=company.passwords["visitor"], new=secret
    )
    admin.run("require-totp", user="visitor")
    assert company.refusal("visitor", password=secret)["totp"]["secret"]
    admin.run("remove-user", user="visitor")
    with directories.openldap(tmp_path / "ldap", company.address, {"staff": ["dev1"]}) as ldap:
        login = {"bind_dn": ldap.bind_dn, "password": directories.PASSWORD}
        done = admin.run(
            "add-directory",
            name="corp",
            urls=ldap.url,
            ca=(ldap.home / "ca.pem").read_text(),
            **login,
        )
        admin.run("remove-directory", name="corp")
    assert "dev1" in done["log"][1]
    performed = admin.performed | member.performed | own.performed | again.performed
    assert (
        ACTIONS.keys() - OF_VMS - OF_BACKUPS_AND_ALERTS - OF_HOSTS - performed
        == OF_NETWORKS | OF_STORAGE | OF_K8S | OF_THE_ESTATE
    )


def test_the_actions_on_hosts_and_services(cloud, company):
    admin = company.admin
    admin.run("silence", pattern="n3")
    admin.run("end-silence", pattern="n3")
    for count in (2, 1):
        admin.run("scale", service="placement", count=count)
    restart = admin.act("restart-service", service="placement")
    for order, state in (("pause", "paused"), ("resume", "done")):
        admin.act("control-operation", operation=restart["operation"], order=order)
        admin.until(f"/tasks/{restart['task']}", lambda data, _, it=state: data["state"] == it)
    cloud.lab.sound()
    # n3 may hold the VIP, whose failover resets open connections. Repeat a GET, as browsers do.
    admin.http.mount(admin.url, HTTPAdapter(max_retries=Retry(3, backoff_factor=1)))
    admin.run("maintain", node="n3")
    admin.run("end-maintenance", node="n3")
    cloud.lab.sound()
    admin.run("balance")
    admin.run("check-updates", node="n3")
    admin.run("update", node="n3")
    cloud.lab.sound()
    (disk,) = admin.get("/hosts/n3")["disks"]
    wipe = "blkdiscard -f /dev/vdb"  # a new disk in the same slot
    cloud.lab.on("n3", f"systemctl stop ceph-osd@{disk['id']}; {wipe}")
    admin.run("replace-disk", node="n3", osd=f"osd.{disk['id']}", by="vdb")
    cloud.lab.sound()
    assert OF_HOSTS - admin.performed == set()
