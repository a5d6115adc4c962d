"""`bob ha nova`: where the login comes from, that it is tried, and that no password is shown."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from bob.__main__ import run
from bob.clients.http import Refused, Unreachable
from bob.clients.openstack.session import Login
from bob.errors import BobError, UsageError
from bob.keys import CA_CERTIFICATES, HA_NOVA_LOGIN_KEY, SERVICES
from bob.services import openstack
from bob.services.openstack import INSIDE
from bob.state.operator_context import Context
from computeha.evacuation import nova
from computeha.evacuation.facts import HostFacts
from tests.unit.commands.ha_world import HaWorld

THEIRS = ["ha", "nova", "--auth-url", "https://cloud/v3", "--username", "ann", "--region", "north"]
OWN = {
    "OS_AUTH_URL": "http://10.0.0.200:8080/keystone/v3", "OS_USERNAME": "admin",
    "OS_PASSWORD": "secret", "OS_PROJECT_NAME": "admin", "OS_USER_DOMAIN_ID": "default",
    "OS_PROJECT_DOMAIN_ID": "default", "OS_REGION_NAME": "RegionOne",
}  # fmt: skip


class Cloud:
    """Nova as it is seen from here; `error` is what it says to a login."""

    def __init__(self) -> None:
        self.logins: list[Mapping[str, str]] = []
        self.error: BobError | None = None

    def __call__(self, login: Mapping[str, str]) -> Cloud:
        Login(**login)
        self.logins.append(login)
        return self

    def look(self, host: str) -> HostFacts:
        if self.error:
            raise self.error
        return HostFacts(None)


@pytest.fixture
def cloud(ha: HaWorld, monkeypatch: pytest.MonkeyPatch) -> Cloud:
    made = Cloud()
    monkeypatch.setattr(nova, "NovaApi", made)
    monkeypatch.setattr(Context, "management", lambda self: ha.world.consul)
    monkeypatch.setattr(Context, "nomad", lambda self: SimpleNamespace(variables=None))
    monkeypatch.setattr(openstack, "environment", lambda *_: OWN)
    monkeypatch.setenv("OS_PASSWORD", "from the variable")
    return made


def stored(ha: HaWorld) -> dict[str, Any] | None:
    entry = ha.kv.get(HA_NOVA_LOGIN_KEY)
    return entry.json() if entry else None


def test_the_login_to_our_own_openstack(
    ha: HaWorld, cloud: Cloud, capsys: pytest.CaptureFixture[str]
) -> None:
    """Servers ask inside, where no host's address is in the way; from here it is tried outside."""
    assert run(["ha", "nova"]) == 0
    assert stored(ha)["auth_url"] == openstack.INSIDE_PLAIN
    ha.kv.put(f"{SERVICES}haproxy", '{"count": 2, "tls": true}')
    ha.kv.put(f"{CA_CERTIFICATES}internal", "the CA")
    cloud.logins.clear()
    assert run(["ha", "nova"]) == 0
    found = stored(ha)
    assert found is not None
    assert (found["auth_url"], found["interface"], found["ca"]) == (INSIDE, "internal", "the CA")
    assert (found["username"], found["password"]) == ("admin", "secret")
    tried = cloud.logins[0]
    assert (tried["auth_url"], tried["interface"]) == (OWN["OS_AUTH_URL"], "public")
    assert run(["ha", "nova", "--check", "-o", "json"]) == 0
    assert len(cloud.logins) == 2
    assert "secret" not in "".join(capsys.readouterr())


def test_the_login_to_another_one(ha: HaWorld, cloud: Cloud, tmp_path: Path) -> None:
    assert run(THEIRS) == 0
    found = stored(ha)
    assert found is not None
    assert (found["auth_url"], found["region"]) == ("https://cloud/v3", "north")
    assert found["password"] == "from the variable"
    password, authority = tmp_path / "password", tmp_path / "ca.pem"
    password.write_text("from the file\n")
    authority.write_text("PEM\n")
    assert run([*THEIRS, "--password-file", str(password), "--ca", str(authority)]) == 0
    found = stored(ha)
    assert found is not None
    assert (found["password"], found["ca"]) == ("from the file", "PEM\n")


def test_a_login_that_is_refused_is_not_stored(ha: HaWorld, cloud: Cloud) -> None:
    cloud.error = Refused("Keystone does not let ann in", status=401)
    assert run(THEIRS) == 1
    assert stored(ha) is None


def test_one_that_cannot_be_tried_from_here_is(
    ha: HaWorld, cloud: Cloud, capsys: pytest.CaptureFixture[str]
) -> None:
    cloud.error = Unreachable("timed out", sent=False)
    assert run(THEIRS) == 0
    assert stored(ha) is not None
    assert "not tested: timed out" in capsys.readouterr().err
    assert run(["ha", "nova", "--check"]) == 1


def test_it_can_be_forgotten(ha: HaWorld, cloud: Cloud) -> None:
    assert run(["ha", "nova", "--check"]) == 2
    assert run(THEIRS) == 0
    assert run(["ha", "nova", "--forget"]) == 0
    assert stored(ha) is None


def test_without_an_openstack_of_ours_another_one_has_to_be_named(
    ha: HaWorld, cloud: Cloud, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def nothing(*_: object) -> None:
        raise UsageError("admin_password of keystone is not set")

    monkeypatch.setattr(openstack, "environment", nothing)
    assert run(["ha", "nova"]) == 2
    assert "bob ha nova --auth-url URL" in capsys.readouterr().err
