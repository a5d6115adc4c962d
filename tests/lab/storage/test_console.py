"""The storage pages in a browser, and every action on them."""

from pathlib import Path

import yaml

from bob.actions.registry import ACTIONS
from tests.lab import console, nas
from tests.lab.storage.site import MARKS
from tests.web import Script, browsing

pytestmark = MARKS


def test_a_member_manages_buckets_and_shares_and_an_admin_tiers(cloud, studio, tmp_path):
    admin, own, page = console.operator(cloud.lab), {"project": studio.id}, f"storage/{studio.id}"
    (login,) = yaml.safe_load(Path(studio.login).read_text())["clouds"].values()
    login = {"user": login["auth"]["username"], "password": login["auth"]["password"]}
    member = Script(admin.url, admin.http.verify, **login)
    studio.launch("app")
    with browsing(tmp_path / "profile", console.find(cloud.lab)["urls"]) as browser:
        browser.enter(admin.url, **login)
        browser.shows("app")
        browser.go(page)
        browser.press("Add a bucket")
        browser.submit("bucket add logs", name="logs")
        member.run("add-bucket", **own, name="photos")
        assert "AWS_SECRET_ACCESS_KEY=" in member.act("s3-keys", **own)["secrets"]["s3.env"]
        member.run("add-share", **own, name="data", size="1GB")
        member.run("grow-share", **own, name="data", size="2GB")
        member.run("snapshot-share", **own, name="data", snapshot="monday")
        admin.act("set-storage-quota", **own, of="shares", size="77GB")
        browser.go(page)
        browser.shows("logs", "photos", "monday", "77")
        browser.inspect("project-storage")
    member.run("remove-bucket", **own, name="photos")
    member.run("remove-share", **own, name="data")
    admin.run("add-tier", name="second")
    member.run("vm-add-disk", vm=studio.vms["app"]["id"], size="1GB", tier="second")
    member.run("vm-move-disk", vm=studio.vms["app"]["id"], disk="vdb", tier="standard")
    with nas.serving(cloud.lab, tmp_path):
        admin.run("attach-nas", name="filer", export=nas.EXPORT)
        admin.until("/tiers", lambda data, _: len(data) == 3)
        for name in ("filer", "second"):
            admin.run("remove-tier", name=name)
    offered = {name for name, e in ACTIONS.items() if e.__module__.endswith(("storage", "tiers"))}
    assert offered <= member.performed | admin.performed
