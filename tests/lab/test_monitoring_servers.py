"""The stores follow the servers."""

import pytest

from tests.lab import monitored
from tests.lab.harness import LONG, Lab, await_true

pytestmark = [pytest.mark.monitoring, pytest.mark.full]


def test_a_promoted_server_gets_every_point_and_a_demoted_one_stops(sandbox_factory, tmp_path):
    lab = Lab(sandbox_factory("stores", 4), tmp_path)
    cluster = monitored.deploy(lab)

    def running():
        return {n.name for n in lab.sandbox.nodes if lab.on(n.name, "pgrep influxd", check=False)}

    def servers():
        return {node["name"] for node in lab.status()["nodes"] if node["server"]}

    before = servers()
    assert running() == before
    with monitored.writing(cluster):
        with cluster.without(min(before)):
            await_true(
                lambda: servers() - before, what="a promotion", deadline=2 * LONG, interval=3
            )
        await_true(
            lambda: running() == servers() and len(servers()) == 3,
            what="the stores follow", deadline=LONG, interval=3,
        )  # fmt: skip
    assert servers() != before
