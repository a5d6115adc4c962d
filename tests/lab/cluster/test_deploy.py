"""A service on a real cluster: deployed, asked through its router, and kept alive."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

import pytest
import requests

from bob.clients.consul import Consul
from bob.clients.nomad import Allocation, Nomad
from tests.lab import traffic
from tests.lab.harness import Lab, await_true, power

pytestmark = pytest.mark.services

HEAL_SECONDS = 300.0  # measured: 8 s on a quiet machine
ANSWER_SECONDS = 30.0  # generous: a router needs up to 3 when the host of an instance is gone


@pytest.fixture(scope="module")
def deployed(cluster: Lab) -> dict[str, Any]:
    """What the first `bob deploy demo` printed."""
    return deploy(cluster)


def deploy(lab: Lab, service: str = "demo") -> dict[str, Any]:
    words = ("deploy", service, "--yes", "-o", "json", "--cluster", lab.sandbox.name)
    found: dict[str, Any] = json.loads(lab.bob(*words).stdout)
    return found


def places(view: dict[str, Any], service: str) -> dict[str, str]:
    """Address of each instance of a service, by node."""
    (found,) = (each for each in view["services"] if each["name"] == service)
    return {instance["node"]: instance["address"] for instance in found["instances"]}


def get(address: str) -> str:
    answer = requests.get(f"http://{address}/demo/", timeout=ANSWER_SECONDS)
    answer.raise_for_status()
    return answer.text.strip()


def texts(address: str) -> list[str]:
    """What the instances answer through a router, which takes turns; nothing when one does not."""
    try:
        return [get(address) for _ in range(6)]
    except requests.RequestException:
        return []


def answering(address: str) -> set[str]:
    """Names of the hosts whose instances answer through a router."""
    return {text.rpartition(" ")[2] for text in texts(address)}


def test_two_instances_run_on_different_hosts_behind_two_routers(
    deployed: dict[str, Any],
) -> None:
    assert len(places(deployed, "demo")) == 2
    assert len(places(deployed, "haproxy")) == 2
    assert deployed["answers"]["demo"]["text"].startswith("Hello from instance ")
    assert deployed["skipped_hosts"] == []


def test_every_router_leads_to_every_instance(deployed: dict[str, Any]) -> None:
    for router in places(deployed, "haproxy").values():
        await_true(
            lambda router=router: answering(router) == set(places(deployed, "demo")),
            what=f"{router} leads to all",
            deadline=HEAL_SECONDS,
        )


def test_a_path_without_a_service_is_not_found(deployed: dict[str, Any]) -> None:
    for router in places(deployed, "haproxy").values():
        assert requests.get(f"http://{router}/nix/", timeout=ANSWER_SECONDS).status_code == 404


@pytest.mark.usefixtures("deployed")
def test_a_second_deployment_changes_nothing(cluster: Lab, nomad: Nomad) -> None:
    before = {job.id: job.modify_index for job in nomad.state.jobs()}
    assert deploy(cluster)["changes"] == []
    assert {job.id: job.modify_index for job in nomad.state.jobs()} == before


@pytest.mark.usefixtures("deployed")
def test_the_services_are_part_of_the_status(cluster: Lab) -> None:
    services = {each["name"]: each for each in cluster.sound()["services"]}
    for name in ("demo", "haproxy"):
        assert services[name] == {"name": name, "desired": 2, "healthy": 2}


@pytest.mark.usefixtures("deployed")
def test_an_image_that_is_gone_from_a_host_is_brought_back(cluster: Lab, nomad: Nomad) -> None:
    used = {allocation.node_name for allocation in current(nomad, "demo")}
    (free,) = {node.name for node in cluster.sandbox.nodes} - used
    image = cluster.on(free, "docker image ls -q bob-demo").strip()
    cluster.on(free, f"docker image rm -f {image}")
    (change,) = deploy(cluster)["changes"]
    assert change.startswith(f"{free}: load image bob-demo:")
    assert cluster.on(free, "docker image ls -q bob-demo").strip() == image


def test_a_new_greeting_in_kv_is_shown_without_a_restart(
    deployed: dict[str, Any], consul: Consul, nomad: Nomad
) -> None:
    before = {allocation.id for allocation in current(nomad, "demo")}
    consul.kv.put("config/demo/params/greeting", b"Good morning")
    try:
        await_true(
            lambda: all(
                (said := texts(router))
                and all(text.startswith("Good morning from instance") for text in said)
                for router in places(deployed, "haproxy").values()
            ),
            what="the new greeting",
            deadline=HEAL_SECONDS,
        )
    finally:
        consul.kv.delete("config/demo/params/greeting")
    assert {allocation.id for allocation in current(nomad, "demo")} == before


def test_no_request_is_lost_while_an_instance_is_moved(
    deployed: dict[str, Any], nomad: Nomad
) -> None:
    """The router is reloaded at least twice: the old instance leaves, the new one comes."""
    victim = current(nomad, "demo")[0]
    with asking(*places(deployed, "haproxy").values()) as failures:
        nomad.http.request("PUT", f"/v1/allocation/{victim.id}/stop")
        await_current(nomad, "demo", lambda found: victim.id not in {a.id for a in found})
        address = next(iter(places(deployed, "haproxy").values()))
        await_true(
            lambda: len(answering(address)) == 2,
            what="the router leads to both again",
            deadline=HEAL_SECONDS,
        )
    assert failures == []


@pytest.mark.full
def test_the_service_goes_on_when_the_host_of_an_instance_loses_power(
    cluster: Lab, nomad: Nomad
) -> None:
    view = deploy(cluster)
    routers, instances = places(view, "haproxy"), places(view, "demo")
    # A host with an instance, such that a router is left on another one.
    victim = next(node for node in instances if set(routers) - {node})
    left = [address for node, address in routers.items() if node != victim]
    with asking(*left) as failures:
        power(cluster.sandbox, [victim], "off")
        try:
            for service in ("demo", "haproxy"):
                await_current(
                    nomad, service, lambda found: victim not in {a.node_name for a in found}
                )
            await_true(
                lambda: (
                    answering(left[0])
                    == {allocation.node_name for allocation in current(nomad, "demo")}
                ),
                what="the router leads to the replacement",
                deadline=HEAL_SECONDS,
            )
        finally:
            power(cluster.sandbox, [victim], "on")
    assert failures == []
    cluster.sound(deadline=HEAL_SECONDS)
    assert deploy(cluster)["changes"] == []


def test_an_unknown_service_is_refused_with_the_known_ones(cluster: Lab) -> None:
    result = cluster.bob("deploy", "nix", "--cluster", cluster.sandbox.name, code=2)
    known = result.stderr.partition("Available: ")[2].partition(".")[0].split(", ")
    assert {"demo", "haproxy"} <= set(known)


def asking(*routers: str) -> AbstractContextManager[list[str]]:
    return traffic.asking(*(f"http://{each}/demo/" for each in routers), seconds=ANSWER_SECONDS)


def current(nomad: Nomad, service: str) -> list[Allocation]:
    """The allocations that Nomad wants and runs."""
    found = nomad.state.allocations(service)
    return [each for each in found if each.running and each.desired == "run"]


def await_current(
    nomad: Nomad, service: str, condition: Callable[[list[Allocation]], bool]
) -> None:
    """Wait until two instances run for which the condition holds."""

    def holds() -> bool:
        found = current(nomad, service)
        return len(found) == 2 and condition(found)

    await_true(holds, what=f"two instances of {service}", deadline=HEAL_SECONDS, interval=0.5)
