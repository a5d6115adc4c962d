"""A Nomad server that has just started refuses the token that it accepts a moment later."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import Any

import pytest

from bob.bootstrap import nomad
from bob.clients.api import RaftConfiguration, RaftPeer
from bob.clients.http import Refused, Unreachable
from bob.provision import install
from bob.waiting import Deadline


def context(answer: Exception | tuple[Any, ...]) -> Any:
    def nodes() -> tuple[Any, ...]:
        if isinstance(answer, Exception):
            raise answer
        return answer

    client = SimpleNamespace(state=SimpleNamespace(nodes=nodes))
    return SimpleNamespace(nomad=lambda: client)


@pytest.mark.parametrize(
    "answer",
    [Unreachable("no leader", sent=False), Refused("403 Permission denied", status=403)],
)
def test_no_answer_that_counts_is_not_an_empty_cluster(answer: Exception) -> None:
    assert nomad._nodes(context(answer)) is None


def test_another_refusal_is_an_error() -> None:
    with pytest.raises(Refused):
        nomad._nodes(context(Refused("400 bad request", status=400)))


def test_an_empty_cluster_has_no_nodes() -> None:
    assert nomad._nodes(context(())) == ()


class Site:
    """Three servers and a client, as a context: it writes down what is done, in order."""

    servers, clients = ("n1", "n2", "n3"), ("n4",)

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.did: list[str] = []
        self.leader = "n1"
        self.cluster = SimpleNamespace(nodes=[SimpleNamespace(name=f"n{i}") for i in (1, 2, 3, 4)])
        self.fleet = self
        for name in ("differing", "stale_units"):
            monkeypatch.setattr(install, name, lambda *_: ["nomad"])
        monkeypatch.setattr(install, "send_files", lambda *_: None)
        monkeypatch.setattr(nomad, "nomad_config_file", lambda *_: None)

    def __getitem__(self, name: str) -> Any:
        def run(script: str) -> None:
            begun = script.rpartition("--no-block ")[2].splitlines()[0]
            self.did.append(f"{name}: {begun}")

        return SimpleNamespace(name=name, run=run)

    def each(self, work: Callable[[Any], Any], names: Iterable[str] | None = None) -> Any:
        chosen = names or [node.name for node in self.cluster.nodes]
        return {name: work(self[name]) for name in chosen}

    def own_units(self, _: str) -> tuple[str, ...]:
        return ("bob-agent",)

    def nomad(self) -> Any:
        peers = [
            RaftPeer(f"id-{n}", n, "", voter=True, leader=n == self.leader) for n in self.servers
        ]

        def transfer(peer: str) -> None:
            self.leader = peer.removeprefix("id-")
            self.did.append(f"{self.leader} leads")

        def nodes() -> list[Any]:
            self.did.append("looked")
            return [SimpleNamespace(name=n.name, status="ready") for n in self.cluster.nodes]

        operator = SimpleNamespace(
            raft=lambda: RaftConfiguration(tuple(peers)), transfer_leadership=transfer
        )
        return SimpleNamespace(operator=operator, state=SimpleNamespace(nodes=nodes))

    def nomad_of(self, _: str) -> Any:
        return SimpleNamespace(leader=lambda: self.leader)


def test_servers_change_one_by_one_and_never_the_one_that_leads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    site: Any = Site(monkeypatch)
    nomad.NomadClients().apply(site, Deadline(5))
    assert site.did[:4] == ["n2: nomad", "n3: nomad", "n2 leads", "n1: nomad"]
    known = site.did.index("looked")
    daemons = [place for place, what in enumerate(site.did) if what.endswith(": bob-agent")]
    assert len(daemons) == 4
    assert min(daemons) > known
