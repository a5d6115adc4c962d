"""The OpenTofu example applies, has nothing left to change, and destroys all that it made."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from bob.cloud import defaults, guest
from tests.interop import opentofu
from tests.lab.clouds import BUILD_SECONDS, DEPLOY_SECONDS, Cloud, said
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.network_services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(3 * BUILD_SECONDS),
]
EXAMPLE = Path(__file__).parents[3] / "examples/opentofu"


def test_the_example_applies_and_destroys(cloud: Cloud, key: str, tmp_path: Path) -> None:
    api = cloud.openstack()
    defaults.ensure_image(api, print)
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    environment = os.environ | cloud.environment()
    environment["TF_VAR_flavor"] = defaults.ensure_size(api, defaults.Size(1, 512, 4)).name
    environment["TF_VAR_metadata"] = json.dumps({guest.FINISHED: "yes"})
    environment["TF_VAR_public_key"] = f"{key}.pub"
    environment |= {"TF_VAR_balancer": "true", "TF_VAR_port": "22"}

    def tofu(*words: str) -> str:
        done = subprocess.run(
            [opentofu.tofu(), *words, "-no-color"], cwd=tmp_path, env=environment, text=True,
            stdin=subprocess.DEVNULL, capture_output=True, timeout=DEPLOY_SECONDS,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr
        return done.stdout

    def found() -> list[object]:
        finders = (api.network.find_network, api.compute.find_server, api.block_storage.find_volume)
        return [find("example") for find in (*finders, api.load_balancer.find_load_balancer)]

    tofu("init", f"-plugin-dir={opentofu.plugins()}")
    try:
        tofu("apply", "-auto-approve")
        assert all(found())
        outputs = json.loads(tofu("output", "-json"))
        vm, front = ({"address": outputs[each]["value"]} for each in ("address", "balancer"))
        await_true(
            lambda: said(vm, key, "lsblk -dnro SIZE").split().count("1G") == 1,
            what="the VM answers and has its volume", deadline=2 * LONG, interval=5.0,
        )  # fmt: skip
        await_true(lambda: said(front, key, "hostname"), what="the load balancer", deadline=LONG)
        tofu("plan", "-detailed-exitcode")
    finally:
        tofu("destroy", "-auto-approve")
    assert not any(found())
