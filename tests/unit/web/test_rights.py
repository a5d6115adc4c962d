"""Every route and action against every role, in its own and in another project."""

import pytest

from tests.fakes.fleet import furnish
from tests.rights import ROLES, violations
from tests.web import Script


@pytest.fixture
def foreign(fleet, place):
    return furnish(fleet, Script(*place, user="beta", password="beta"), 1)


@pytest.mark.parametrize("role", ROLES)
def test_a_role_has_exactly_its_rights(fleet, alpha, foreign, having, role):
    own, script = furnish(fleet, alpha, 0), having(role)
    found = *violations(script, role, own, own=True), *violations(script, role, foreign, own=False)
    assert not found, "\n".join(found)


def test_an_auditor_who_is_a_member_acts_only_in_that_project(foreign, having, vm):
    both, other = having("member.auditor"), foreign["vm"]
    assert "data-form" not in both.ask("GET", f"/vms/{other}").text
    assert both.get(f"/vms/{other}")["vm"]["host"]
    both.act("vm-stop", 404, vm=other)
    both.act("vms-stop", 404, vms=[vm["id"], other])
    both.json("POST", f"/vms/{other}/console", 404)
    both.json("GET", f"/backups/{other}/{foreign['backup']}/download", 404)
    assert both.act("vm-stop", vm=vm["id"])["task"]


def test_nobody_gives_a_wider_role_or_touches_the_clouds_own_user(having, admin):
    for role in ("admin", "auditor", "department-admin"):
        having("department-admin").act("add-role", 403, user="x", role=role)
    having("member").act("add-token", 403, name="x", user="admin")
    having("member").json("GET", "/account?user=admin", 403)
    for action in ("disable-user", "remove-user", "reset-password"):
        assert "cloud itself" in admin.act(action, 400, user="admin")["error"]
