"""Passwords, second factors, sessions and API tokens, in the console and in Keystone's API."""

import time

import yaml

from bob.identity.totp import new_secret
from bob.web.visit import CSRF
from tests.lab.company import MARKS, TINY, code, eventually, vm_id

pytestmark = MARKS


def test_a_new_password_ends_every_other_way_in(company, tmp_path):
    company.add_user("leaked", project="store")
    answer, project = company.by_password("leaked", "store"), company.projects["store"]
    token, user = answer.headers["X-Subject-Token"], answer.json()["token"]["user"]["id"]
    made = company.script("leaked").act("add-token", name="ci")["secrets"]["token"]
    trust = {"trustor_user_id": user, "trustee_user_id": user, "impersonation": True}
    assert company.call(
        token, f"POST keystone/users/{user}/credentials/OS-EC2", {"tenant_id": project}
    ).ok
    assert company.call(token, "POST keystone/OS-TRUST/trusts", {"trust": trust}).ok
    short = {"user": {"original_password": company.passwords["leaked"], "password": "x"}}
    assert "12 or more" in company.call(None, f"POST keystone/users/{user}/password", short).text
    assert company.call(token, "POST keystone/bob/issue", {}).status_code == 403

    printed = company.cloud.bob(
        "user", "password", "leaked", "--file", str(tmp_path / "new"), "--yes"
    )
    assert "revoked: 3" in printed
    assert not company.by_api_token(made).ok


def test_a_token_has_its_role_and_expiry_and_is_revoked_alone(company, tmp_path):
    company.add_user("builder", project="store")
    session, cloud = company.script("builder"), company.cloud
    session.act("add-token", 403, name="more", role="project-admin")
    power = session.act("add-token", name="power", role="vm-operator")["secrets"]["token"]
    brief = session.act("add-token", name="brief", expires="20s")["secrets"]["token"]
    assert company.bearer(brief).get("/vms")["vms"] == []
    whole = cloud.bob(
        "token", "add", "whole", "--user", "builder", "-f", file := str(tmp_path / "clouds.yaml")
    ).strip()

    company.bearer(whole).run("launch", name="built", **TINY)
    assert "built" in cloud.lab.bob("vm", "ls", "--cluster", file).stdout
    company.bearer(power).run("vm-restart", vm=vm_id(session, "built"), hard=True)
    company.bearer(power).act("launch", 403)
    company.bearer(whole).act("add-token", 403, name="child")
    token = company.by_api_token(power).headers["X-Subject-Token"]
    assert company.call(token, "POST nova/servers", company.new_server()).status_code == 403
    listed = {each["name"]: each["role"] for each in cloud.asked("token", "ls")["tokens"]}
    assert listed == {"brief": "member", "power": "vm-operator", "whole": "member"}

    session.act("revoke-token", name="whole")
    for each in (brief, whole):
        eventually(
            lambda it=each: company.bearer(it).ask("GET", "/api/v1/vms").status_code == 401,
            "its end",
        )
    assert "revoked" in cloud.lab.bob("vm", "stop", "built", "--cluster", file, code=1).stderr
    assert company.bearer(power).get("/vms")["vms"]

    reader = company.bearer(cloud.bob("token", "add", "reader", "--role", "auditor").strip())
    assert reader.get("/hosts")
    reader.act("balance", 403)
    cloud.bob("token", "rm", "reader")


def test_a_second_factor_holds_in_keystone_too(company, tmp_path):
    cloud, file = company.cloud, tmp_path / "clouds.yaml"
    company.undo.callback(cloud.bob, "user", "rm", "careful", "--yes")
    cloud.bob("user", "add", "careful", "--project", "store", "--file", str(file))
    (own,) = yaml.safe_load(file.read_text())["clouds"].values()
    company.passwords["careful"] = own["auth"]["password"]
    session, old = company.script("careful"), company.token("careful", "store")
    made = session.act("add-token", name="cli")["secrets"]["token"]
    session.act("enroll-totp", totp_secret=(secret := new_secret()), code=code(secret))

    assert company.refusal("careful")["totp"] == {"secret": ""}
    other = new_secret()
    company.refusal("careful", totp=code(other))
    company.refusal("careful", totp=code(other), totp_secret=other)
    assert company.script("careful", totp=code(secret)).json("PUT", "/session", json={})
    assert company.by_password("careful").json()["required_auth_methods"] == [["password", "totp"]]
    assert company.call(old, "GET keystone/auth/projects").status_code == 401
    assert "API token" in cloud.lab.bob("vm", "ls", "--cluster", str(file), code=1).stderr
    alone = {"user": {"name": "careful", "domain": {"id": "default"}, "passcode": code(secret)}}
    assert "receipt" not in (answer := company.authenticate(totp=alone)).text and not answer.ok
    token = company.token("careful", "store", code(secret))
    assert company.call(token, "GET keystone/credentials").json()["credentials"] == []
    (stored,) = company.openstack.identity.credentials(type="totp")
    assert company.call(token, f"DELETE keystone/credentials/{stored.id}").status_code == 403
    assert company.by_api_token(made).ok

    cloud.bob("user", "reset-totp", "careful", "--yes")
    assert company.by_password("careful").ok
    cloud.bob("user", "require-totp", "--everyone", "--yes")
    try:
        assert company.refusal("careful")["totp"]["secret"]
        company.admin.run("launch", name="regardless", **TINY)  # admin and the services need none
    finally:
        cloud.bob("user", "require-totp", "--everyone", "--off", "--yes")


def test_a_session_renews_switches_projects_and_ends_with_a_new_password(company):
    company.add_project("second")
    company.add_user("mover", project="store")
    company.cloud.bob("role", "add", "vm-operator", "--user", "mover", "--project", "second")
    session = company.script("mover")
    first = session.json("PUT", "/session", json={})
    time.sleep(3)
    assert session.json("PUT", "/session", json={})["expires"] > first["expires"] + 2
    session.json("PUT", "/session", 403, json={"project": "admin"})
    switched = session.json("PUT", "/session", json={"project": company.projects["second"]})
    assert (first["role"], switched["role"]) == ("member", "vm-operator")
    session.http.headers[CSRF], new = switched["csrf"], "a long, new pässword"
    assert "is wrong" in session.act("change-password", 400, current="no", new=new)["error"]
    session.act("change-password", current=company.passwords["mover"], new=new)
    company.refusal("mover")
    eventually(lambda: session.ask("GET", "/vms").is_redirect, "a logout")
    assert company.script("mover", password=new).get("/account")["own"]
