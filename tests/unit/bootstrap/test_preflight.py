"""The look at the hosts before the question counts after it, too, unless they have changed."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from bob.bootstrap import preflight
from bob.bootstrap.context import InitContext
from bob.errors import PreflightRefused
from bob.operations.file_store import FileStore
from bob.provision.host.packages import Offer
from bob.waiting import Deadline
from inventory import Cluster
from tests.unit.provision.test_fitness import cluster as cluster
from tests.unit.provision.test_fitness import healthy


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What was asked for at length."""
    calls: list[str] = []

    def packages(_: object, facts: dict[str, Any], claim: str, bundle: None) -> Any:
        calls.append("packages")
        return dict(facts), [], {"n1": Offer(("curl",), ("mirror",), 1000)}

    monkeypatch.setattr(preflight, "judge_packages", packages)
    monkeypatch.setattr(preflight, "try_ports", lambda *_: calls.append("ports") or [])
    return calls


def run(cluster: Cluster, folder: Path, look: Any = None, **changed: Any) -> InitContext:
    """One preflight; the host n2 differs from a healthy one in this."""
    found = {node.name: healthy(node.name) for node in cluster.nodes}
    found["n1"] = replace(found["n1"], lacks=("curl",))
    found["n2"] = replace(found["n2"], **changed)
    fleet: Any = SimpleNamespace(attempt=lambda _: (found, {}))
    context = InitContext(cluster, folder, (), fleet, FileStore(folder / "ops"), "", look=look)
    preflight.Preflight().apply(context, Deadline(60))
    return context


def test_hosts_that_have_not_changed_are_asked_once(
    cluster: Cluster, tmp_path: Path, asked: list[str]
) -> None:
    first = run(cluster, tmp_path)
    again = run(cluster, tmp_path, first.look, clock_offset=0.5, disks=healthy("n2").disks)
    assert asked == ["packages", "ports"]
    assert again.reports["n1"].lacks == ("curl",)
    assert again.reports["n2"].clock_offset == 0.5
    assert again.offers == first.offers


def test_hosts_that_have_changed_are_asked_again(
    cluster: Cluster, tmp_path: Path, asked: list[str]
) -> None:
    first = run(cluster, tmp_path)
    run(cluster, tmp_path, first.look, hostname="db2")
    assert asked == ["packages", "ports"] * 2


def test_what_can_change_in_between_is_judged_again(
    cluster: Cluster, tmp_path: Path, asked: list[str]
) -> None:
    first = run(cluster, tmp_path)
    with pytest.raises(PreflightRefused, match="its clock differs from the others' by"):
        run(cluster, tmp_path, first.look, clock_offset=60.0)
    with pytest.raises(PreflightRefused, match="already belongs to cluster 'other'"):
        run(cluster, tmp_path, first.look, claim="other 01X")


@pytest.mark.parametrize(
    ("standing", "servers"),
    [
        ((), ("n1", "n2", "n3")),
        (("n5", "n3", "n4"), ("n3", "n5", "n4")),
        (("n4", "n5"), ("n4", "n5", "n1")),
        (("n1", "n2", "n4", "n5"), ("n1", "n2", "n3")),
    ],
)
def test_whoever_is_a_server_stays_one(
    cluster: Cluster, tmp_path: Path, standing: tuple[str, ...], servers: tuple[str, ...]
) -> None:
    """A cluster that does not answer may have chosen others since it was made."""
    fleet: Any = None
    more = [node.model_copy(update={"name": f"n{i}"}) for i, node in enumerate(cluster.nodes, 4)]
    large = cluster.model_copy(update={"nodes": (*cluster.nodes, *more[:2])})
    context = InitContext(large, tmp_path, (), fleet, FileStore(tmp_path), "", standing=standing)
    assert context.servers == servers
