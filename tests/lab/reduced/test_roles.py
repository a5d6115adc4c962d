"""Every role against the console and OpenStack, in its own and another project."""

import pytest

from tests import fuzzing, rights
from tests.lab import day_two, tiny_guest
from tests.lab.company import MARKS, TINY, eventually, vm_id
from tests.lab.everyday import run
from tests.lab.ghosts import servers
from tests.rights import ADMIN, AUDITOR, EVERYONE, MANAGERS, MEMBERS, OPERATORS, ROLES

pytestmark = MARKS
VOLUME = {"volume": {"size": 1}}
# Each call, its body, and who may make it on their own project's objects.
CALLS = (
    ("GET nova/servers/{vm}", None, EVERYONE),
    ("GET nova/servers/{vm}/os-server-password", None, MEMBERS),
    ("POST nova/servers/{vm}/action", {"os-start": None}, OPERATORS),
    ("POST nova/servers/{vm}/action", {"os-getConsoleOutput": {}}, OPERATORS),
    (
        "POST nova/servers/{vm}/remote-consoles",
        {"remote_console": {"protocol": "vnc", "type": "novnc"}},
        OPERATORS,
    ),
    ("PUT nova/servers/{vm}", {"server": {"description": "x"}}, MEMBERS),
    ("POST nova/servers/{vm}/action", {"resize": {"flavorRef": "none"}}, MEMBERS),
    ("POST nova/servers/{vm}/action", {"os-resetState": {"state": "active"}}, ADMIN),
    ("PUT nova/os-quota-sets/{project}", {"quota_set": {"cores": 8}}, ADMIN),
    ("GET cinder/volumes/{volume}", None, EVERYONE),
    ("PUT cinder/volumes/{volume}", {"volume": {"name": "x"}}, MEMBERS),
    ("GET neutron/ports/{nic}", None, EVERYONE),
    ("PUT neutron/ports/{nic}", {"port": {"description": "x"}}, MEMBERS),
    ("GET glance/images/{image}", None, EVERYONE),
    ("GET glance/images/{image}/file", None, MEMBERS),
    ("PUT glance/images/{image}/tags/x", None, MEMBERS),
    ("PUT keystone/projects/{project}/users/{guest}/roles/{member}", None, MANAGERS),
    ("PUT keystone/projects/{project}/users/{guest}/roles/{department_admin}", None, ADMIN),
    ("PUT keystone/projects/{project}/users/{guest}/roles/{admin}", None, ADMIN),
    ("PATCH keystone/projects/{project}", {"project": {"description": "x"}}, ADMIN),
)
CLOUD_WIDE = (
    ("GET nova/servers?all_tenants=1", None, ADMIN | AUDITOR),
    ("GET nova/os-hypervisors", None, ADMIN | AUDITOR),
    ("GET keystone/users", None, ADMIN | AUDITOR),
    ("GET keystone/role_assignments", None, ADMIN | AUDITOR),
    ("PATCH keystone/domains/{domain}", {"domain": {"description": "x"}}, ADMIN),
    ("POST keystone/bob/names", {"domain": "none"}, ADMIN),
)


@pytest.fixture(autouse=True)
def without_leftovers():
    """The projects' removal deletes the VMs that these tests share."""


@pytest.fixture(scope="module")
def things(company, tmp_path_factory):
    """A user for each role in `store`, and one object of each kind there and in `foreign`."""
    for role in ROLES:
        place = {"department": "Sales"} if role == "department-admin" else {"project": "store"}
        company.add_user(f"the-{role}", role=role, **({} if role in ADMIN | AUDITOR else place))
    company.add_project("foreign", "--department", "Support")
    company.add_user("stranger", project="foreign")
    company.add_user("guest", project="foreign")
    keystone, found = company.openstack.identity, {}
    company.projects["admin"] = company.openstack.current_project_id
    shared = {each.name: each.id for each in keystone.roles()} | {
        "guest": keystone.find_user("guest").id
    }
    with day_two.backup_target(company.cloud, tmp_path_factory.mktemp("nas")):
        for project, user in (("store", "the-member"), ("foreign", "stranger")):
            script, token, ident = (
                company.script(user),
                company.token(user, project),
                company.projects[project],
            )
            task, vm = (
                script.run("launch", name=f"of-{project}", **TINY),
                vm_id(script, f"of-{project}"),
            )
            company.admin.run("back-up", vm=vm)
            image = company.openstack.image.create_image(
                project,
                data=tiny_guest.disk(),
                disk_format="raw",
                container_format="bare",
                owner=ident,
                visibility="private",
                allow_duplicates=True,
            )
            found[project] = shared | {
                "vm": vm,
                "project": ident,
                "domain": keystone.get_project(ident).domain_id,
                "task": task["id"],
                "ticket": script.act("request-quota", cores=9)["request"],
                "target": "nas",
                "backup": script.get(f"/backups/{vm}")[0]["id"],
                "upload": script.json("PUT", "/uploads?name=a.iso", data=b"x")["id"],
                "image": image.id,
                "volume": company.call(token, "POST cinder/volumes", VOLUME).json()["volume"]["id"],
                "nic": next(company.openstack.network.ports(device_id=vm)).id,
            }
        yield found


@pytest.mark.parametrize("role", ROLES)
def test_the_console(company, things, role):
    script = company.script(f"the-{role}")
    found = [
        e
        for name, its in things.items()
        for e in rights.violations(script, role, its, own=name == "store")
    ]
    assert not found, "\n".join(found)


@pytest.mark.parametrize("role", ROLES)
def test_openstack(company, things, role):
    token, wrong = company.token(f"the-{role}", "admin" if role == "admin" else "store"), []

    def check(line, body, allowed, using=token):
        answer = company.call(using, line, body)
        if answer.status_code >= 500 or (answer.status_code not in (401, 403, 404)) != allowed:
            wrong.append(f"{line} {body}: {answer.status_code} {answer.text[:200]}")
        return answer

    elsewhere = company.by_password(f"the-{role}", "foreign")
    assert elsewhere.ok == (role == "auditor")
    for line, body, roles in CALLS + CLOUD_WIDE:
        check(line.format(**things["store"]), body, role in roles)
    for line, body, roles in CALLS:
        using = elsewhere.headers.get("X-Subject-Token", token)
        check(line.format(**things["foreign"]), body, role in roles & (ADMIN | AUDITOR), using)
    for path, body, kept in (
        ("nova/servers", company.new_server(), "vm"),
        ("cinder/volumes", VOLUME, "volume"),
        ("glance/images", {"name": "x"}, "image"),
        ("neutron/security-groups", {"security_group": {"name": "x"}}, ""),
    ):
        if (answer := check(f"POST {path}", body, role in MEMBERS)).ok:
            made = f"{path}/{answer.json().get('id') or answer.json()[next(iter(body))]['id']}"
            eventually(lambda it=made: company.call(token, f"DELETE {it}").ok, "a deletion")
        for name, its in things.items() if kept else ():
            if role not in (MEMBERS if name == "store" else ADMIN):
                check(f"DELETE {path}/{its[kept]}", None, False)
    assert not wrong, "\n".join(wrong)


def test_a_department_admin_divides_a_quota_and_an_excess_is_reported(company, things):
    cloud, head, member = (
        company.cloud,
        company.script("the-department-admin"),
        company.script("the-member"),
    )
    store, small = company.projects["store"], {"memory": "1GB", "disk": "1GB", "addresses": 1}
    assert "no quota to divide" in head.act("set-quota", 400, project=store, cores=99)["error"]
    assert "8 cores" in run(cloud, "department", "set", "Sales", "--cores", "7").stderr
    cloud.bob(
        "department", "set", "Sales", "--cores=10", "--memory=16GB", "--disk=41GB", "--addresses=8"
    )
    company.undo.callback(cloud.bob, "department", "set", "Sales", "--off")

    assert "only 2 cores" in head.act("add-project", 400, name="outlet", cores=3, **small)["error"]
    company.undo.callback(run, cloud, "project", "rm", "outlet", "--yes")
    head.run("add-project", name="outlet", cores=1, **small)
    head.until("/people", lambda data, _: len(data["projects"]) == 2)
    head.act("add-role", user="stranger", project="outlet")
    assert "only 9 cores" in run(cloud, "project", "set", "store", "--cores", "10").stderr
    request = member.act("request-quota", cores=9, disk="3GB")
    assert request["approvers"] == ["department-admin"]
    head.act("approve", request=request["request"])
    member.until(
        f"/projects/{store}",
        lambda data, _: data["quota"] and data["quota"]["limits"]["cores"] == 9,
    )

    # A root disk, a volume and the images take 1 GiB each.
    assert (
        "quota is 3 GiB" in member.run("vm-snapshot", "failed", vm=things["store"]["vm"])["error"]
    )
    for _ in range(2):
        assert company.call(
            company.token("the-member", "store"), "POST nova/servers", company.new_server()
        ).ok
    cloud.bob("department", "set", "Sales", "--disk=4GB")
    eventually(lambda: "exceeds its quota by 1 GiB of disk" in company.doctor(), "a finding")


@pytest.mark.parametrize("role", ["admin", "department-admin"])
def test_schemathesis_finds_no_500(company, things, role):
    known = {key: things["store"][key] for key in (*rights.OWNED, "target")} | {"user": "guest"}
    found, count = fuzzing.server_errors(
        company.script(f"the-{role}"), 20, dry_run=True, known=known
    )
    print(count, "requests")
    for server in servers(company.cloud.lab):  # its failed logins have locked this address out
        company.cloud.lab.on(server, "systemctl restart bob-web")
    assert found == {}
