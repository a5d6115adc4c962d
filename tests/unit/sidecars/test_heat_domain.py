"""The domain of Heat's users: made once, and its administrator gets in with today's password."""

from __future__ import annotations

import configparser
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from sidecars.openstack import heat_domain

CONF = """\
[DEFAULT]
stack_user_domain_name = heat
stack_domain_admin = keeper
stack_domain_admin_password = {password}
[keystone_authtoken]
auth_url = http://inside/v3
username = heat
password = own
project_name = service
user_domain_id = default
project_domain_id = default
"""


class Keystone:
    """The part of the identity API that the program uses, in memory."""

    def __init__(self) -> None:
        self.domains: dict[str, Any] = {}
        self.users: dict[tuple[str, str], Any] = {}
        self.roles = {"admin": SimpleNamespace(name="admin")}
        self.assigned: list[tuple[str, str, str]] = []

    def find_domain(self, name: str) -> Any:
        return self.domains.get(name)

    def create_domain(self, name: str, description: str) -> Any:
        assert name not in self.domains
        self.domains[name] = SimpleNamespace(id=f"id of {name}", name=name)
        return self.domains[name]

    def find_user(self, name: str, domain_id: str) -> Any:
        return self.users.get((domain_id, name))

    def create_user(self, name: str, password: str, domain_id: str) -> Any:
        user = SimpleNamespace(name=name, password=password)
        return self.users.setdefault((domain_id, name), user)

    def update_user(self, user: Any, password: str) -> None:
        user.password = password

    def find_role(self, name: str) -> Any:
        return self.roles.get(name)

    def create_role(self, name: str) -> None:
        assert name not in self.roles
        self.roles[name] = SimpleNamespace(name=name)

    def assign_domain_role_to_user(self, domain: Any, user: Any, role: Any) -> None:
        self.assigned.append((domain.name, user.name, role.name))


@pytest.fixture
def program(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.setattr(heat_domain, "RETRY_SECONDS", 0)
    return heat_domain


def settle(monkeypatch: pytest.MonkeyPatch, password: str) -> None:
    parser = configparser.RawConfigParser(strict=False)
    parser.read_string(CONF.format(password=password))
    monkeypatch.setattr(heat_domain, "configuration", lambda _: parser)


def test_it_may_run_again_and_follows_another_password(
    program: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    keystone = Keystone()
    monkeypatch.setattr(program, "connect", lambda login: SimpleNamespace(identity=keystone))
    for password in ("first", "second"):
        settle(monkeypatch, password)
        program.main()
        ((place, user),) = keystone.users.items()
        assert (place, user.password) == (("id of heat", "keeper"), password)
    assert {*keystone.assigned} == {("heat", "keeper", "admin")}
    assert program.ROLE in keystone.roles


def test_it_waits_for_keystone_and_tells_what_it_says_at_the_end(
    program: ModuleType, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    settle(monkeypatch, "first")
    answers = iter([OSError("not yet"), OSError("no such user"), Keystone()])

    def connect(login: Any) -> Any:
        assert login["username"] == "heat"
        if isinstance(answer := next(answers), Exception):
            raise answer
        return SimpleNamespace(identity=answer)

    monkeypatch.setattr(program, "connect", connect)
    program.main()
    assert "not yet" in caplog.text
    answers = iter([OSError("no such user")])
    monkeypatch.setattr(program, "WAIT_SECONDS", -1)
    with pytest.raises(OSError, match="no such user"):
        program.main()
