"""What an operator types for hosts, as a table."""

from __future__ import annotations

from pathlib import Path

import pytest

from bob.clients.ssh_config import ClientConfig, Proxy
from bob.discovery.targets import Target, login, targets
from bob.errors import UsageError

NAMES = {
    "db1": ["10.0.0.11"],
    "db2": ["10.0.0.12"],
    "db3.example.net": ["10.0.0.13"],
    "here": ["127.0.1.1"],
    "both": ["127.0.1.1", "10.0.0.14"],
    "many": ["10.0.0.15", "10.0.1.15"],
    "none": [],
}


def resolve(name: str) -> list[str]:
    if name.replace(".", "").isdigit():
        return [name]
    try:
        return NAMES[name]
    except KeyError:
        raise OSError("Name or service not known") from None


def find(
    *given: str, config: dict[str, ClientConfig] | None = None, key: Path | None = None
) -> tuple[Target, ...]:
    return targets(given, key, lambda host: (config or {}).get(host, ClientConfig(host)), resolve)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("10.0.0.99", "root@10.0.0.99:22"),
        ("ann@db1", "ann@10.0.0.11:22"),
        ("ann@db3.example.net:2222", "ann@10.0.0.13:2222"),
        ("ssh://root@db1:23/", "root@10.0.0.11:23"),
        ("both", "root@10.0.0.14:22"),
    ],
)
def test_a_host_is_written_as_for_ssh(given: str, expected: str) -> None:
    assert find(given, "10.0.0.97", "10.0.0.98")[0].where == expected


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ("db1 db2", "2 hosts: a cluster needs three"),
        ("db1 db2 db2", "db2 and db2 are the same host"),
        ("db1 db2 root@10.0.0.11", "db1 and root@10.0.0.11 are the same host, both 10.0.0.11"),
        ("db1 db2 here", "here resolves to 127.0.1.1, which other"),
        ("db1 db2 127.0.0.1", "127.0.0.1 resolves to 127.0.0.1"),
        ("db1 db2 169.254.1.1", "use its address in your network"),
        ("db1 db2 many", "several addresses; use one of them: 10.0.0.15, 10.0.1.15"),
        ("db1 db2 none", "no IPv4 address"),
        ("db1 db2 db9", "cannot resolve db9: Name or service not known"),
        ("db1 db2 fe80::1", "is not a host"),
        ("db1 db2 $(reboot)", "is not a host"),
        ("db1 db2 10.0.0.13\N{ZERO WIDTH SPACE}", "contains a zero width space; type it again"),
        ("db1 db2 db3.example.net:99999", "invalid port 99999"),
    ],
)
def test_what_cannot_be_a_host_is_said(given: str, said: str) -> None:
    with pytest.raises(UsageError) as caught:
        find(*given.split())
    assert said in str(caught.value)


def test_commas_may_stand_between_hosts() -> None:
    assert [one.given for one in find("db1,ann@db2,", " 10.0.0.13")] == [
        "db1", "ann@db2", " 10.0.0.13",
    ]  # fmt: skip


def test_everything_wrong_is_said_at_once() -> None:
    with pytest.raises(UsageError) as caught:
        find("db1", "here", "none", "db1")
    assert len(str(caught.value).splitlines()) == 4


def test_the_operators_ssh_configuration_counts(tmp_path: Path) -> None:
    key = tmp_path / "id"
    key.touch()
    config = {
        f"rack-{name}": ClientConfig(address, "ann", 2222, named=(tmp_path / "lost", key))
        for name, address in (("a", "10.0.0.21"), ("b", "10.0.0.22"), ("c", "10.0.0.23"))
    }
    found = find("rack-a", "rack-b", "rack-c", config=config)
    assert [each.where for each in found] == [f"ann@10.0.0.2{n}:2222" for n in (1, 2, 3)]
    ssh = login(found)
    assert (ssh.user, ssh.port, ssh.key) == ("ann", 2222, key)
    assert find("root@rack-a", "db1", "db2", config=config)[0].user == "root"


def test_the_proxy_of_the_hosts_goes_into_the_inventory() -> None:
    behind = {name: ClientConfig(name, proxy=Proxy("gate")) for name in ("db1", "db2", "10.0.0.13")}
    assert login(find(*behind, config=behind)).proxy_jump == "gate"
    with pytest.raises(UsageError, match="none and ProxyJump=gate"):
        login(find(*behind, config={"db2": behind["db2"]}))


@pytest.mark.parametrize(("other", "said"), [("ann@db2", "SSH users"), ("db2:23", "SSH ports")])
def test_all_hosts_have_one_login(other: str, said: str) -> None:
    with pytest.raises(UsageError, match=said):
        login(find("db1", other, "10.0.0.13"))
