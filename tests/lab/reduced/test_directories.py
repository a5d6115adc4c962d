"""Logins through OpenLDAP and Active Directory."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests import directories
from tests.contract.certificates import ca
from tests.directories import PASSWORD
from tests.lab import console
from tests.lab.company import MARKS, code, eventually
from tests.lab.everyday import run
from tests.lab.monitored import await_message, receiving
from tests.web import CSS, browsing

pytestmark = MARKS
GROUP = "Vertrieb, Süd (销售)"
ODD = "User, Test", "пользователь", "测试 用户", "a*(b)"


@pytest.fixture(scope="module")
def ldap(company, tmp_path_factory):
    groups = {GROUP: ["dev1", *ODD], "audit": ["auditor1"]}
    with directories.openldap(
        tmp_path_factory.mktemp("ldap") / "it", company.address, groups, 19_994
    ) as it:
        yield it


def test_bad_settings_are_named_and_leave_nothing(company, ldap, tmp_path):
    (other := tmp_path / "other.pem").write_bytes(ca("other").certificate)
    before = {each.name for each in company.openstack.identity.domains()}
    closed = f"ldaps://{company.address}:{directories.free_port(company.address)}"
    for password, words, error in (
        ("wrong", [ldap.url], "the bind failed: Invalid credentials"),
        ("", [ldap.url], "password is empty"),
        (PASSWORD, [ldap.url, "--ca", str(other)], "certificate is not trusted"),
        (PASSWORD, [ldap.plain_url, "--ca", str(other)], "certificate is not trusted"),
        (PASSWORD, [ldap.url, closed], "Connection refused"),
        (PASSWORD, [ldap.plain_url.replace("ldap", "ldaps")], "failed"),
        (PASSWORD, [ldap.url, "--base", "dc=nowhere"], "No such object"),
        (PASSWORD, [ldap.url, "--filter", "(uid="], "Bad search filter"),
        (PASSWORD, [ldap.url, "--map", "*=member:store"], "no groups named '*'"),
        (PASSWORD, [ldap.url, "--map", "audit=member:nowhere"], "no project 'nowhere'"),
    ):
        done = run(company.cloud, "directory", "add", "corp", *ldap.options, *words, text=password)
        assert (done.returncode, error in " ".join(done.stderr.split())) == (2, True), done.stderr
    assert {each.name for each in company.openstack.identity.domains()} == before


def test_users_of_a_large_directory_log_in_with_any_name(company, ldap):
    mapped = "--map", f"{GROUP}=member:store", "--map", "audit=auditor"
    with company.connected("corp", ldap, ldap.url, *mapped) as printed:
        assert "20,000 users" in printed
        for name in (*ODD, "corp/dev1", "CORP\\DEV1", "dev1@corp"):
            (project,) = company.script(name).get("/account")["projects"]
            assert (project["name"], project["role"]) == ("Sales/store", "member")
        assert company.script("auditor1").get("/hosts")
        assert "any project" in company.refusal("user19993")["error"]
        for name, password in (("dev1", "wrong"), ("dev1", ""), ("dev*", PASSWORD), ("😀", "x")):
            assert "is wrong" in company.refusal(name, password=password)["error"]
        domain = company.openstack.identity.find_domain("corp")
        assert len(list(company.openstack.identity.users(domain_id=domain.id))) == 200

        session, token = company.script("dev1"), company.token("corp/dev1", "store")
        made = session.act("add-token", name="ci")["secrets"]["token"]
        assert company.by_api_token(made).ok
        company.cloud.bob("user", "disable", "corp/dev1", "--yes")
        assert not any((company.by_password("corp/dev1").ok, company.by_api_token(made).ok))
        assert company.call(token, "GET nova/servers").status_code == 401
        eventually(lambda: session.ask("GET", "/vms").is_redirect, "a logout")
        company.cloud.bob("user", "enable", "corp/dev1")
        assert company.by_password("corp/dev1").ok
        assert not company.by_api_token(made).ok
        assert company.call(token, "GET keystone/auth/projects").status_code == 401
    assert not [e for e in company.openstack.identity.role_assignments() if e.group]


def test_a_hung_directory_locks_out_nobody_else(company, ldap):
    cloud, stop = company.cloud, threading.Event()

    def keep_trying():
        while not stop.wait(0.2):
            company.by_password("corp/dev1")

    with (
        receiving(cloud) as (hook, _),
        company.connected("corp", ldap, ldap.url, "--map", f"{GROUP}=member:store"),
    ):
        company.script("dev1")
        with ThreadPoolExecutor(8) as pool, ldap.frozen():
            trying = [pool.submit(keep_trying) for _ in range(8)]
            try:
                await_message(hook, "directory corp")
                for _ in range(7):  # these do not count as wrong passwords
                    assert "directory is unavailable" in company.refusal("dev1", 503)["error"]
                cloud.bob("vm", "ls")
                assert "timed out" in cloud.bob("directory", "ls")
                assert GROUP in str(cloud.asked("role", "ls"))
                assert console.operator(cloud.lab).json("GET", "/users")["gaps"] == []
                assert list(cloud.openstack().compute.services())  # compute HA's login and call
            finally:
                stop.set()
            for each in trying:
                each.result()
        assert [each.body["title"] for each in hook.calls if "CRITICAL" in each.body["title"]] == []
        eventually(lambda: company.by_password("corp/dev1").ok, "a login")
        eventually(lambda: "directory corp" not in company.doctor(), "no finding")


def test_a_second_server_takes_over_and_a_dead_directory_can_be_removed(company, tmp_path):
    groups = {"staff": ["dev2"]}
    with ExitStack() as added, ExitStack() as servers:
        first, second = (
            servers.enter_context(
                directories.openldap(tmp_path / name, company.address, groups, posix=True)
            )
            for name in "ab"
        )
        urls = first.plain_url, second.plain_url
        added.enter_context(
            company.connected("unix", first, *urls, "--map", "staff=vm-operator:store")
        )
        with first.frozen():
            assert company.script("dev2").get("/account")["projects"][0]["role"] == "vm-operator"
    assert company.cloud.asked("directory", "ls")["directories"] == []


def test_active_directory_with_nested_groups_beside_another_directory(company, ldap, tmp_path):
    with directories.active_directory(tmp_path / "ad", company.address) as ad:
        ad.tool(
            "user",
            "create",
            "prüfer 1",
            PASSWORD,
            "--given-name=Test",
            "--surname=Konto",
            "--mail-address=p1@example.test",
        )
        ad.tool("user", "rename", "prüfer 1", "--force-new-cn=Konto\\, Test")
        for group, member in (("Team Süd", "prüfer 1"), ("Cloud Users", "Team Süd")):
            ad.tool("group", "add", group)
            ad.tool("group", "addmembers", group, member)
        with (
            company.connected("corp", ldap, ldap.url, "--map", "audit=auditor"),
            company.connected(
                "ad", ad, ad.url, "--map", "Cloud Users=project-admin:store"
            ) as printed,
        ):
            assert "Active Directory" in printed and "DC$" not in printed
            assert company.script("corp/auditor1").get("/hosts")
            session = company.script("AD\\prüfer 1")
            assert session.get("/account")["projects"][0]["role"] == "project-admin"
            keystone = company.openstack.identity
            (group,) = keystone.groups(name="Cloud Users", domain_id=keystone.find_domain("ad").id)
            assert [each.email for each in keystone.group_users(group)] == ["p1@example.test"]
            token, made = company.token("ad/prüfer 1", "store"), session.act("add-token", name="ci")
            ad.tool("user", "disable", "prüfer 1")
            eventually(
                lambda: company.call(token, "GET nova/servers").status_code == 401, "a refusal"
            )
            eventually(lambda: session.ask("GET", "/vms").is_redirect, "a logout")
            assert not company.by_api_token(made["secrets"]["token"]).ok


def test_horizon_asks_for_the_directory_and_the_code(cloud, company, tmp_path):
    company.undo.callback(cloud.bob, "undeploy", "horizon", "--yes")
    cloud.bob("config", "set", "horizon", "ask_domain=true", "--yes")
    cloud.bob("deploy", "horizon", "--yes")
    page = f"https://{cloud.shared}:443/horizon/auth/login/?next=/horizon/project/instances/"
    with (
        directories.openldap(tmp_path / "ldap", company.address, {"staff": ["dev1"]}) as ldap,
        company.connected("small", ldap, ldap.url, "--map=staff=member:store"),
        browsing(tmp_path / "profile", [page]) as browser,
    ):
        cloud.bob("user", "require-totp", "small/dev1", "--yes")
        secret = company.refusal("small/dev1")["totp"]["secret"]
        company.script("small/dev1", totp=code(secret), totp_secret=secret)
        browser.open(page)
        for name, text in ("domain", "small"), ("username", "dev1"), ("password", f"{PASSWORD}\n"):
            browser.fill(CSS, f"[name={name}]", text)
        browser.fill(CSS, "[name=totp]", code(secret) + "\n")
        browser.tells("store")
