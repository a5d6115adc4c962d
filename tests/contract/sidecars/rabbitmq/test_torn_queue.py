"""Real RabbitMQ servers return by themselves after a power cut that tore their files."""

from __future__ import annotations

import pytest

from tests.contract.power_cuts import cut_queue
from tests.contract.sidecars.rabbitmq.site import Site

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("rabbitmq")) as made:
        made.power_on()
        made.wait_for()
        yield made


def test_a_queue_declared_just_before_the_cut_gets_a_leader(site):
    cut_queue(site, 0, writes=1)
    _, lost = cut_queue(site, 4)
    assert not lost


def test_a_node_that_cannot_start_rejoins_and_no_confirmed_message_is_lost(site):
    _, lost = cut_queue(site, 1, ruined=["n2"])
    assert not lost
    assert (site.nodes["n2"].home / "forgotten").is_dir()


def test_queues_work_again_when_most_nodes_have_lost_their_data(site):
    cut_queue(site, 2, ruined=["n1", "n3"])
    _, lost = cut_queue(site, 3)
    assert not lost
