"""A NIC is pulled: both checks and `bob doctor` tell of it, and what to do about it."""

from __future__ import annotations

import json
import subprocess
from typing import Any

import pytest

from bob.clients.consul import Check, Consul
from tests.lab.harness import LONG, Lab, await_none, await_true

pytestmark = pytest.mark.healing

BUDGET = 20.0  # MB of the daemon on each node
SHARE = "awk '/^Pss:/ {print $2}' /proc/$(systemctl show -P MainPID healthcheck)/smaps_rollup"


def doctor(lab: Lab, code: int | None = None) -> dict[str, Any]:
    """What `bob doctor -o json` says; either of its exit codes unless one is demanded."""
    result = subprocess.run(
        lab.command("doctor", "-o", "json", "--cluster", lab.sandbox.name),
        capture_output=True, text=True, env=lab.environment, timeout=LONG,
    )  # fmt: skip
    assert result.returncode in ((0, 9) if code is None else (code,)), result.stderr
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def lines(found: dict[str, Any]) -> list[tuple[str, str, str]]:
    """What needs attention: place, subject, and what it is."""
    return [
        (one["place"], one["subject"], one["what"])
        for one in found["findings"]
        if one["level"] in ("warning", "critical")
    ]


def await_check(
    consul: Consul, service: str, *words: str, node: str = "", status: str = ""
) -> Check:
    """The one check of a service (on a node), as soon as it says all of this (with a status)."""

    def said() -> Check | None:
        found = [c for c in consul.catalog.checks() if c.service_name == service]
        mine = [c for c in found if node in ("", c.node)]
        if len(mine) != 1 or status not in ("", mine[0].status):
            return None
        return mine[0] if all(word in mine[0].output for word in words) else None

    what = f"{service} {node} {status}: {', '.join(words)}"
    return await_true(said, what=what, deadline=LONG, interval=0.5)


def await_well(cluster: Lab, what: str = "a healthy cluster") -> None:
    """Until the doctor finds nothing; else the test says what was left."""

    def left() -> list[str]:
        found = doctor(cluster)
        return [] if found["healthy"] else [" ".join(one) for one in lines(found)]

    await_none(left, what, LONG)


def test_a_healthy_cluster_is_said_to_be_healthy(cluster: Lab, consul: Consul) -> None:
    await_well(cluster)
    for node in ("n1", "n2", "n3"):
        await_check(consul, "nodecheck", "2 neighbours reachable", node=node, status="passing")
    seen = ("3 of 3 are online", "all 3 nodes are alive", "Nomad servers")
    await_check(consul, "clustercheck", *seen)


def test_the_daemon_is_small(cluster: Lab) -> None:
    for node in ("n1", "n2", "n3"):
        share = int(cluster.on(node, SHARE)) / 1024
        print(f"{node}: healthcheck takes {share:.1f} MB (PSS, budget {BUDGET:.0f})")
        assert share <= BUDGET


def test_a_pulled_nic_is_told_with_what_to_do(cluster: Lab, consul: Consul) -> None:
    await_well(cluster)
    name = cluster.sandbox.name
    cluster.bob("sandbox", "fault", "nic", "n2", "storage", "--name", name)
    try:

        def told() -> bool:
            found = lines(doctor(cluster))
            return any(
                (place, subject) == ("n2", "storage") and what.endswith("has no link")
                for place, subject, what in found
            ) and any(
                (place, subject) == ("cluster", "storage") and "n2 is missing" in what
                for place, subject, what in found
            )

        await_true(told, what="bob doctor tells of the NIC", deadline=LONG, interval=1)
        await_check(consul, "nodecheck", "Check the cable of", node="n2", status="critical")
        await_check(consul, "nodecheck", "n2: unreachable", node="n1")
        await_true(
            lambda: (
                "-> Check the cable of" in cluster.bob("doctor", "--cluster", name, code=9).stdout
            ),
            what="the cure", deadline=LONG, interval=1,
        )  # fmt: skip
    finally:
        cluster.bob("sandbox", "fault", "clear", "nic:n2:storage", "--name", name)
    await_well(cluster, "a healthy cluster again")


@pytest.mark.full
def test_another_server_watches_when_the_watcher_is_gone(cluster: Lab, consul: Consul) -> None:
    await_well(cluster)
    whole = await_check(consul, "clustercheck")
    cluster.on(whole.node, "systemctl stop healthcheck")
    try:

        def another() -> bool:
            found = [c for c in consul.catalog.checks() if c.service_name == "clustercheck"]
            return len(found) == 1 and found[0].node != whole.node

        await_true(another, what="another watcher", deadline=LONG, interval=1)

        def told() -> bool:
            found = lines(doctor(cluster))
            return any(
                place == whole.node and subject == "nodecheck" for place, subject, _ in found
            )

        await_true(told, what="the silent node is told of", deadline=LONG, interval=1)
    finally:
        cluster.on(whole.node, "systemctl start healthcheck")
    await_well(cluster, "a healthy cluster again")
