"""Hosts that were off until their certificates had ended."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from bob.bootstrap import existing, revive
from bob.bootstrap.context import cluster_id
from bob.bootstrap.revive import Shown, certify, read
from bob.clients.ssh import Result
from bob.provision.certificates import issue, load_or_create_authorities, nomad_request
from bob.state.operator_context import CONTEXT_FILE, INVENTORY_FILE, inventory_content
from inventory import Cluster
from tests.unit.provision.test_fitness import cluster as cluster

NOW = datetime.now(UTC).replace(microsecond=0)


def shown(folder: Path, cluster: Cluster, *, days: int, clock: datetime = NOW) -> str:
    """What a server says whose certificates were made so many days ago."""
    authority = load_or_create_authorities(folder, "c1", NOW).nomad
    request = nomad_request(cluster.nodes[0], server=True)
    new, old = (issue(authority, request, NOW - timedelta(days=ago)) for ago in (0, days))
    texts = (new.certificate + old.certificate).decode()
    return f"{int(clock.timestamp())}\nserver\n{texts}"


@pytest.mark.parametrize(
    ("days", "clock", "ended"),
    [
        (10, NOW, False),
        (800, NOW, True),
        (10, NOW + timedelta(days=4000), False),  # a clock without its battery
        (800, NOW - timedelta(days=4000), False),
    ],
)
def test_certificates_have_ended_by_both_clocks(
    tmp_path: Path, cluster: Cluster, days: int, clock: datetime, ended: bool
) -> None:
    answer = shown(tmp_path, cluster, days=days, clock=clock)
    assert read(answer, NOW) == Shown(server=True, ended=ended)


def test_who_is_not_ours_or_has_none_is_left_alone() -> None:
    assert read("", NOW) is None
    assert read("1000\nclient\n", NOW) is None


class Host:
    """It remembers what it was sent, and what it was told to do."""

    def __init__(self, name: str, answer: str) -> None:
        self.name, self.answer = name, answer
        self.sent: list[str] = []

    def run(self, script: str, **_: object) -> Result:
        self.sent.append(script)
        return Result(0, self.answer if "claim=" in script else "", "")

    def feed(self, command: str, chunks: Iterable[bytes], **_: object) -> Result:
        assert b"".join(chunks)
        return self.run(command)


class Fleet:
    def __init__(self, *hosts: Host) -> None:
        self.hosts = {host.name: host for host in hosts}

    def attempt(self, work: Callable[[Any], Any], names: Iterable[str]) -> Any:
        return {name: work(self.hosts[name]) for name in names}, {}

    def each(self, work: Callable[[Any], Any], names: Iterable[str]) -> Any:
        return self.attempt(work, names)[0]


def test_only_who_needs_new_ones_gets_them(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(existing, "look", lambda *_: "an answer")
    remembered: list[str] = []
    monkeypatch.setattr(revive, "_remember", lambda _, issued: remembered.extend(issued))
    late, new, removed = (
        Host(name, shown(tmp_path / "pki", cluster, days=days))
        for name, days in (("n1", 800), ("n2", 10), ("n3", 800))
    )
    fleet: Any = Fleet(late, new, removed)
    assert certify(cluster, tmp_path, fleet) == []  # a cluster that was never made here
    assert not late.sent

    (tmp_path / CONTEXT_FILE).touch()
    kept = cluster.model_copy(update={"nodes": cluster.nodes[:2]})
    (tmp_path / INVENTORY_FILE).write_bytes(inventory_content(kept))
    (tmp_path / INVENTORY_FILE).chmod(0o600)
    said: list[str] = []
    (line,) = certify(cluster, tmp_path, fleet, said.append)
    assert line.startswith("n1: the expired certificates were renewed")
    assert said == ["n1: the certificates have expired; renewing them"]
    assert remembered == ["n1"]
    assert cluster_id(tmp_path) in late.sent[0]
    assert "systemctl reload" in late.sent[-1]
    assert (len(new.sent), removed.sent) == (1, [])
