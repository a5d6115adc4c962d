"""Nova's client against a server that answers as Nova and Keystone did."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import pytest

from bob.clients.http import Refused, Unreachable
from bob.clients.openstack.session import Login, ServiceClient
from bob.errors import Permanent
from bob.provision.certificates import LeafRequest, create_authority, issue
from computeha.evacuation.facts import Call, HostFacts, MoveState, Service, Verb
from computeha.evacuation.nova import NovaApi
from tests.fakes.fake_nova_api import FakeCloud, a_migration, a_server, a_service, fake_cloud

N1, N2 = "n1.lab.test", "n2.lab.test"


@pytest.fixture
def cloud() -> Iterator[FakeCloud]:
    with fake_cloud() as made:
        made.services = [a_service(name) for name in (N1, "n10.lab.test", N2)]
        yield made


def names(facts: HostFacts) -> list[str]:
    return sorted(vm.name for vm in facts.vms)


def test_what_nova_knows_of_a_host(cloud: FakeCloud) -> None:
    cloud.services[0] |= {"state": "down", "forced_down": True}
    cloud.services[0] |= {"status": "disabled", "disabled_reason": "bob: fenced"}
    cloud.servers = [a_server(name, N1) for name in "abcde"] + [a_server("x", "n10.lab.test")]
    cloud.migrations = [
        a_migration(1, "id-a", N1, N2, "evacuation", "done"),
        a_migration(2, "id-b", N1, None, "resize", "finished"),
        a_migration(3, "id-x", N2, N1, "evacuation", "done"),
    ]
    facts = NovaApi(cloud.login).look("n1")
    assert facts.service == Service(
        f"id-{N1}", N1, up=False, beat="2026-12-18T02:11:30.972922", forced_down=True,
        enabled=False, reason="bob: fenced",
    )  # fmt: skip
    assert names(facts) == list("abcde")
    assert [(move.id, move.target, move.state) for move in facts.moves] == [
        (1, "n2", MoveState.DONE)
    ]


@pytest.mark.parametrize(("shared", "unfit"), [([], "it has a local disk"), (["n1"], "")])
def test_vms_may_leave_a_host_whose_disks_are_on_the_storage(
    cloud: FakeCloud, shared: list[str], unfit: str
) -> None:
    cloud.servers = [a_server("a", N1) | {"image": {"id": "i"}}]
    nova = NovaApi(cloud.login, shared.__contains__)
    assert [vm.unfit for vm in nova.look("n1").vms] == [unfit]


@pytest.mark.parametrize(
    ("action", "user", "by_user"),
    [("stop", "alice", True), ("resize", "alice", True), ("stop", None, False),
     ("reboot", "admin", False)],
)  # fmt: skip
def test_who_has_stopped_a_vm(
    cloud: FakeCloud, action: str, user: str | None, by_user: bool
) -> None:
    cloud.servers = [a_server("a", N1, "stopped", metadata={"ha": "off"})]
    cloud.actions = [{"action": action, "user_id": user}, {"action": "stop", "user_id": None}]
    nova = NovaApi(cloud.login)
    found = nova.instance("id-a")
    assert found is not None
    assert (found.host, found.opted_out, found.stopped_by_user) == ("n1", True, by_user)
    assert nova.instance("id-gone") is None


@pytest.mark.parametrize(
    ("task", "user", "stopping"),
    [("powering-off", "alice", True), ("powering-off", None, False), (None, "alice", False)],
)
def test_only_a_users_pending_stop_counts(cloud, task, user, stopping):
    cloud.servers = [a_server("a", N1) | {"OS-EXT-STS:task_state": task}]
    cloud.actions = [{"action": "stop", "user_id": user}]
    assert [vm.stopping for vm in NovaApi(cloud.login).look("n1").vms] == [stopping]


def test_a_host_is_known_by_its_first_name_only(cloud: FakeCloud) -> None:
    nova = NovaApi(cloud.login)
    cloud.services[2]["host"] = "n2"
    for host, known in (("n1", N1), ("n10", "n10.lab.test"), ("n2", "n2")):
        service = nova.look(host).service
        assert service is not None
        assert service.host == known
    assert nova.hosts() == {"n1", "n2", "n10"}
    for stranger in ("n", "n3", "lab", ""):
        assert nova.look(stranger) == HostFacts(None)


def test_a_list_that_leaves_vms_out_is_not_believed(cloud: FakeCloud) -> None:
    """While a database is away Nova answers with fewer VMs: nobody would start the others."""
    cloud.servers = [a_server(name, N1) for name in "abc"]
    cloud.left_out = {"id-a", "id-c"}
    assert names(NovaApi(cloud.login).look("n1")) == list("abc")


def test_what_was_deleted_is_not_started_again(cloud: FakeCloud) -> None:
    cloud.servers = [a_server("a", N1), a_server("gone", N1, "soft-delete")]
    cloud.left_out = {"id-gone"}
    assert names(NovaApi(cloud.login).look("n1")) == ["a"]


def test_a_host_whose_database_is_away_is_not_taken_for_unknown(cloud: FakeCloud) -> None:
    cloud.services[0] = {"binary": "nova-compute", "host": N1, "status": "UNKNOWN"}
    with pytest.raises(Unreachable, match="cannot reach its database for n1"):
        NovaApi(cloud.login).look("n1")


def test_who_may_not_see_enough_is_told_so(cloud: FakeCloud) -> None:
    cloud.servers = [a_server("a", N1)]
    del cloud.servers[0]["OS-EXT-STS:vm_state"]
    with pytest.raises(Permanent, match="Nova's response lacks 'OS-EXT-STS:vm_state'") as caught:
        NovaApi(cloud.login).look("n1")
    assert "admin role" in caught.value.cure


SERVICE, SERVER = "/os-services/id-1", "/servers/id-1/action"


@pytest.mark.parametrize(
    ("call", "request_"),
    [
        (Call(Verb.FORCE_DOWN, "id-1"), ("PUT", SERVICE, {"forced_down": True})),
        (Call(Verb.FORCE_UP, "id-1"), ("PUT", SERVICE, {"forced_down": False})),
        (
            Call(Verb.DISABLE, "id-1", "bob: " + "x" * 300),
            ("PUT", SERVICE, {"status": "disabled", "disabled_reason": "bob: " + "x" * 250}),
        ),
        (Call(Verb.ENABLE, "id-1"), ("PUT", SERVICE, {"status": "enabled"})),
        (Call(Verb.EVACUATE, "id-1", "web"), ("POST", SERVER, {"evacuate": {}})),
        (Call(Verb.EVACUATE, "id-1", "web", "n2"), ("POST", SERVER, {"evacuate": {"host": N2}})),
        (
            Call(Verb.MIGRATE, "id-1"),
            ("POST", SERVER, {"os-migrateLive": {"host": None, "block_migration": "auto"}}),
        ),
        (Call(Verb.RESET, "id-1"), ("POST", SERVER, {"os-resetState": {"state": "error"}})),
        (Call(Verb.RESTART, "id-1"), ("POST", SERVER, {"reboot": {"type": "HARD"}})),
        (Call(Verb.LOCK, "id-1", "why"), ("POST", SERVER, {"lock": {"locked_reason": "why"}})),
        (Call(Verb.UNLOCK, "id-1"), ("POST", SERVER, {"unlock": None})),
    ],
    ids=lambda value: value.verb if isinstance(value, Call) else "",
)
def test_each_call(cloud: FakeCloud, call: Call, request_: tuple[str, str, dict[str, Any]]) -> None:
    nova = NovaApi(cloud.login)
    nova.look("n1")
    nova.do(call)
    assert cloud.asked == [request_]
    assert cloud.versions[request_[1]] == "compute 2.93"


def test_lists_of_moves_that_may_leave_some_out_are_not_asked_for(cloud: FakeCloud) -> None:
    NovaApi(cloud.login).look("n1")
    assert cloud.versions["/os-migrations"] == "compute 2.58"


@pytest.mark.parametrize(
    ("status", "error"), [(400, Refused), (404, Refused), (409, Refused), (500, Unreachable)]
)
def test_whether_something_was_done(cloud: FakeCloud, status: int, error: type[Exception]) -> None:
    cloud.refuse = status, {"badRequest": {"message": "`done` evacuation records remain"}}
    with pytest.raises(error, match="evacuation records remain"):
        NovaApi(cloud.login).do(Call(Verb.FORCE_UP, "id-1"))
    assert len(cloud.asked) == 1


def test_a_token_is_used_until_most_of_its_life_is_over(
    cloud: FakeCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [100.0]
    entrance = ServiceClient(Login(**cloud.login), 10.0, lambda: now[0])
    for moment, logins in ((100.0, 1), (2979.0, 1), (2981.0, 2), (5800.0, 2)):
        now[0] = moment
        entrance.ask("GET", "/os-services", "2.93")
        assert cloud.logins == logins


def test_a_token_is_renewed_ahead_of_time(cloud: FakeCloud) -> None:
    now = [0.0]
    entrance = ServiceClient(Login(**cloud.login), 10.0, lambda: now[0])
    for moment, logins in ((0.0, 1), (2200.0, 1), (2300.0, 2)):
        now[0] = moment
        entrance.renew(600.0)
        assert cloud.logins == logins
    now[0] = 3000.0
    entrance.ask("GET", "/os-services", "2.93")
    assert cloud.logins == 2


def test_a_token_that_is_revoked_is_replaced(cloud: FakeCloud) -> None:
    nova = NovaApi(cloud.login)
    nova.look("n1")
    cloud.revoked = 1
    nova.do(Call(Verb.ENABLE, "id-1"))
    assert len(cloud.asked) == 1
    assert cloud.logins == 2


def test_who_is_never_let_in_does_not_try_for_ever(cloud: FakeCloud) -> None:
    cloud.revoked = 1000
    with pytest.raises(Refused) as caught:
        NovaApi(cloud.login).look("n1")
    assert caught.value.status == 401
    assert cloud.logins == 2


def test_a_wrong_password_is_tried_once_and_never_shown(cloud: FakeCloud) -> None:
    with pytest.raises(Refused, match="rejected the user admin") as caught:
        NovaApi(cloud.login | {"password": "mistaken"}).look("n1")
    assert cloud.logins == 1
    assert "bob ha nova" in caught.value.cure
    assert "mistaken" not in str(caught.value)
    assert "mistaken" not in repr(Login(**cloud.login | {"password": "mistaken"}))


def test_keystone_locks_no_account_because_of_an_old_password(cloud: FakeCloud) -> None:
    now, login = [0.0], Login(**cloud.login | {"password": "old"})
    entrance = ServiceClient(login, 10.0, lambda: now[0])
    for moment, logins in ((0.0, 1), (5.0, 1), (299.0, 1), (300.0, 2)):
        now[0] = moment
        with pytest.raises(Refused, match="rejected the user admin"):
            entrance.ask("GET", "/os-services")
        assert cloud.logins == logins


def test_the_address_of_keystone_needs_no_version(cloud: FakeCloud) -> None:
    assert cloud.login["auth_url"].endswith("/v3")
    for address in (cloud.login["auth_url"].removesuffix("/v3"), cloud.login["auth_url"] + "/"):
        assert NovaApi(cloud.login | {"auth_url": address}).hosts() == {"n1", "n2", "n10"}


def test_a_region_without_nova_is_told(cloud: FakeCloud) -> None:
    with pytest.raises(Permanent, match="no internal endpoint for the service compute in Mars"):
        NovaApi(cloud.login | {"region": "Mars"}).look("n1")


def test_the_authority_of_the_login_counts_and_no_other(tmp_path: Path) -> None:
    now = datetime.now(UTC)
    authority, stranger = (create_authority(name, now) for name in ("ours", "another"))
    pair = issue(authority, LeafRequest(("cloud",), (IPv4Address("127.0.0.1"),)), now)
    (tmp_path / "pair").write_bytes(pair.certificate + pair.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "pair")
    with fake_cloud(tls) as cloud:
        nova = NovaApi(cloud.login | {"ca": authority.certificate.decode()})
        assert nova.look("n1") == nova.look("n1") == HostFacts(None)
        with pytest.raises(Permanent, match="not trusted"):
            NovaApi(cloud.login | {"ca": stranger.certificate.decode()}).look("n1")


def test_no_answer_takes_no_longer_than_allowed(cloud: FakeCloud) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/v3"
        began = time.monotonic()
        with pytest.raises(Unreachable):
            NovaApi(cloud.login | {"auth_url": url}, timeout=0.3).look("n1")
        assert time.monotonic() - began < 5.0


def test_a_slow_nova_gets_more_time_at_each_try(cloud: FakeCloud) -> None:
    cloud.answers.clear()
    nova = NovaApi(cloud.login, timeout=0.2)
    for patience in (0.2, 0.4):
        began = time.monotonic()
        with pytest.raises(Unreachable):
            nova.hosts()
        assert time.monotonic() - began > 0.9 * patience
    cloud.answers.set()
    assert nova.hosts() == {"n1", "n2", "n10"}


def test_an_unknown_field_of_the_login_is_an_error_that_names_no_value(cloud: FakeCloud) -> None:
    with pytest.raises(TypeError, match="passwort"):
        NovaApi(cloud.login | {"passwort": "x"})
