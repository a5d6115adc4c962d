"""What is kept in Keystone for the services that share a password with it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

from sidecars.openstack.keystone_users import Settings, ensure_all

SETTINGS = Settings(
    "http://inside:8080",
    "http://outside:8080",
    "north",
    "pw",
    {"glance": "secret", "tool": "other"},
)
CHANGED = replace(SETTINGS, passwords={"glance": "changed", "tool": "other"})


@dataclass
class Thing:
    id: str
    name: str = ""
    interface: str = ""
    url: str = ""
    service_id: str = ""
    password: str = ""
    is_enabled: bool = True


@dataclass
class Keystone:
    """The part of the identity API that the program uses, in memory."""

    things: dict[str, list[Thing]] = field(default_factory=dict)
    assigned: set[tuple[str, str, str]] = field(default_factory=set)
    updated: list[str] = field(default_factory=list)

    def __getattr__(self, name: str) -> Any:
        action, _, kind = name.partition("_")

        def call(*given: Any, **values: Any) -> Any:
            known = self.things.setdefault(kind, [])
            if action == "find":
                return next((each for each in known if each.name == given[0]), None)
            if action == "delete":
                known.remove(given[0])
                return None
            if action == "update":
                self.updated.append(given[0].name)
                for key, value in values.items():
                    setattr(given[0], key, value)
                return given[0]
            assert action == "create", name
            fields = {k: v for k, v in values.items() if k in Thing.__dataclass_fields__}
            known.append(Thing(f"{kind}-{len(known)}", **fields))
            return known[-1]

        return call

    def post(self, path: str, json: Any, *, authenticated: bool) -> SimpleNamespace:
        assert (path, authenticated) == ("/auth/tokens", False)
        who = json["auth"]["identity"]["password"]["user"]
        (user,) = (user for user in self.things["user"] if user.id == who["id"])
        return SimpleNamespace(ok=user.password == who["password"])

    def services(self) -> list[Thing]:
        return self.things.get("service", [])

    def endpoints(self, service_id: str, region_id: str) -> list[Thing]:
        assert region_id == "north"
        return [e for e in self.things.get("endpoint", []) if e.service_id == service_id]

    def role_assignments(self, scope_project_id):
        assert scope_project_id == self.find_project("service").id
        yield SimpleNamespace(user=None, role={"id": "of a group"})
        for _, user, role in self.assigned:
            yield SimpleNamespace(user=vars(self.find_user(user)), role=vars(self.find_role(role)))

    def assign_project_role_to_user(self, project: Thing, user: Thing, role: Thing) -> None:
        assert (project.name, user.name, role.name) not in self.assigned, "a needless write"
        self.assigned.add((project.name, user.name, role.name))

    def unassign_project_role_from_user(self, project: Thing, user: Thing, role: Thing) -> None:
        self.assigned.remove((project.name, user.name, role.name))

    def urls(self, name: str) -> dict[str, str]:
        service = self.find_service(name)
        found = self.endpoints(service.id, "north") if service else []
        return {each.interface: each.url for each in found}


def test_every_service_gets_a_user_with_roles_and_those_with_an_api_endpoints() -> None:
    keystone = Keystone()
    ensure_all(keystone, SETTINGS)
    assert {user.name: user.password for user in keystone.things["user"]} == {
        "glance": "secret",
        "tool": "other",
    }
    assert ("service", "tool", "admin") in keystone.assigned
    assert ("service", "glance", "service") in keystone.assigned
    assert keystone.urls("glance") == {
        "admin": "http://inside:8080/glance/",
        "internal": "http://inside:8080/glance/",
        "public": "http://outside:8080/glance/",
    }
    assert keystone.urls("keystone")["public"] == "http://outside:8080/keystone/v3"
    assert keystone.urls("tool") == {}


def test_who_only_validates_tokens_is_no_admin_any_more() -> None:
    keystone = Keystone(assigned={("service", "glance", "admin")})
    keystone.create_user(name="glance", password="secret")
    ensure_all(keystone, SETTINGS)
    assert {role for _, user, role in keystone.assigned if user == "glance"} == {"service"}


def test_what_two_instances_have_made_at_once_is_there_once() -> None:
    keystone = Keystone()
    ensure_all(keystone, SETTINGS)
    for kind in ("service", "endpoint"):
        keystone.things[kind] += [replace(each, id=f"z{each.id}") for each in keystone.things[kind]]
    ensure_all(keystone, SETTINGS)
    assert [each.name for each in keystone.services()] == ["keystone", "glance"]
    assert len(keystone.urls("glance")) == 3
    assert not [e for e in keystone.things["endpoint"] if e.id.startswith("z")]


def test_a_password_that_is_right_is_not_set_again() -> None:
    keystone = Keystone()
    ensure_all(keystone, SETTINGS)
    ensure_all(keystone, CHANGED)
    ensure_all(keystone, CHANGED)
    assert keystone.updated == ["glance"]


def test_it_may_run_again_and_follows_another_address_and_another_password() -> None:
    keystone = Keystone()
    ensure_all(keystone, SETTINGS)
    before = {kind: len(found) for kind, found in keystone.things.items()}
    ensure_all(keystone, replace(CHANGED, public="http://elsewhere"))
    assert {kind: len(found) for kind, found in keystone.things.items()} == before
    assert keystone.urls("glance")["public"] == "http://elsewhere/glance/"
    assert keystone.urls("glance")["internal"] == "http://inside:8080/glance/"
    assert [u.password for u in keystone.things["user"] if u.name == "glance"] == ["changed"]


def test_an_undeployed_service_leaves_the_catalog():
    keystone, settings = Keystone(), replace(SETTINGS, passwords={"octavia": "secret"})
    for deployed in (True, False, True):
        ensure_all(keystone, replace(settings, enabled={"octavia": deployed}))
        assert keystone.find_service("octavia").is_enabled == deployed
