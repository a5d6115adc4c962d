"""Many create requests at once, on simulated hypervisors: VMs per second, and what limits it.

BOB_TESTS_CLOUD=NAME python -m tests.bench.burst [--no-ports] [COUNT...]

It fails unless every request is accepted, and leads to one active VM with one port.
"""

from __future__ import annotations

import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import requests

from bob.cloud import defaults
from bob.waiting import wait_for
from tests.bench import idle
from tests.lab import fake_hypervisors
from tests.lab.clouds import Cloud, given

COUNTS = (50, 500)
NAME = "burst"
PATIENCE = 3600.0
SHOWN = 8  # programs


def measure(cloud: Cloud, counts: Sequence[int] = COUNTS, *, ports: bool = True) -> None:
    api = cloud.openstack()
    with fake_hypervisors.running(cloud), network(api) as network_id:
        server = {
            "imageRef": fake_hypervisors.image(api).id,
            "flavorRef": defaults.ensure_size(api, defaults.Size(1, 128, 0)).id,
            "networks": [{"uuid": network_id}] if ports else "none",
        }
        for count in counts:
            try:
                burst(cloud, server, count)
            finally:
                delete_all(api)


@contextmanager
def network(api: Any) -> Iterator[str]:
    made = api.network.create_network(name=NAME)
    api.network.create_subnet(
        network_id=made.id, ip_version=4, cidr="192.168.64.0/20", is_dhcp_enabled=False
    )
    yield made.id
    api.network.delete_network(made)


def burst(cloud: Cloud, server: dict[str, Any], count: int) -> None:
    api, names = cloud.openstack(), [f"{NAME}-{number}" for number in range(count)]
    since, began = time.time(), time.monotonic()
    with idle.profile(cloud.lab.sandbox) as used:
        answers = create(api, server, names)
        accepted = time.monotonic() - began
        await_none(api, status="BUILD")
        seconds = time.monotonic() - began
    vms = list(api.compute.servers(name=f"^{NAME}-"))
    states = Counter(vm.status for vm in vms)
    print(
        f"{count} requests: answers {dict(answers)} after {accepted:.0f} s, VMs {dict(states)}"
        f" after {seconds:.0f} s: {states['ACTIVE'] / seconds:.2f} VMs/s"
    )
    print(f"  {used.total():.0f} % of a core; CPU seconds per VM:")
    for program, share in used.most_common(SHOWN):
        print(f"  {share / 100 * seconds / count:6.2f}  {program}", flush=True)
    assert not Counter(vm.fault["message"][:200] for vm in vms if vm.fault)
    assert answers == {202: count} and states == {"ACTIVE": count}
    assert sorted(vm.name for vm in vms) == sorted(names)
    ids = sorted(vm.id for vm in vms)
    assert sorted(fake_hypervisors.spawned(cloud, since)) == ids
    assert allocations(api) == ids
    if server["networks"] != "none":
        ports = list(api.network.ports(network_id=server["networks"][0]["uuid"]))
        assert sorted(port.device_id for port in ports) == ids
        assert len({port.fixed_ips[0]["ip_address"] for port in ports}) == count
    print("  none was lost or duplicated", flush=True)


def create(api: Any, server: dict[str, Any], names: list[str]) -> Counter[int | str]:
    """One connection for each, all released together, and no retries."""
    url = f"{api.compute.get_endpoint()}/servers"
    headers = {"X-Auth-Token": api.auth_token, "OpenStack-API-Version": "compute 2.37"}
    start = threading.Barrier(len(names))

    def post(name: str) -> int | str:
        body = {"server": server | {"name": name}}
        start.wait()
        try:
            return requests.post(
                url, json=body, headers=headers, verify=api.session.verify, timeout=PATIENCE
            ).status_code
        except requests.RequestException as error:
            return type(error).__name__

    with ThreadPoolExecutor(len(names)) as pool:
        return Counter(pool.map(post, names))


def allocations(api: Any) -> list[str]:
    """The consumers that Placement has on the simulated hypervisors."""
    providers = (each for each in api.placement.resource_providers() if "fake" in each.name)
    answers = (
        api.placement.get(f"/resource_providers/{each.id}/allocations") for each in providers
    )
    return sorted(vm for answer in answers for vm in answer.json()["allocations"])


def await_none(api: Any, **filters: str) -> None:
    def none() -> bool:
        found = api.compute.get("/servers", params={"name": f"^{NAME}-", "limit": 1, **filters})
        return found.ok and not found.json()["servers"]

    wait_for(none, what=f"no such VM is left: {filters}", deadline=PATIENCE, interval=3.0)


def delete_all(api: Any) -> None:
    with ThreadPoolExecutor(4) as pool:
        vms = list(api.compute.servers(details=False, name=f"^{NAME}-"))
        list(pool.map(api.compute.delete_server, vms))
    await_none(api)


if __name__ == "__main__":
    asked = [int(word) for word in sys.argv[1:] if word != "--no-ports"]
    measure(given() or sys.exit(__doc__), asked or COUNTS, ports="--no-ports" not in sys.argv)
