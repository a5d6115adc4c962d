"""Heat makes what a template says, and what Barbican keeps is there at every instance."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import openstack
import pytest
import requests

from bob.cloud import defaults
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
TEMPLATE = """\
heat_template_version: 2018-08-31
parameters:
  image: {type: string}
  size: {type: string}
  label: {type: string}
resources:
  network: {type: OS::Neutron::Net}
  subnet:
    type: OS::Neutron::Subnet
    properties: {network: {get_resource: network}, cidr: 192.168.60.0/24}
  server:
    type: OS::Nova::Server
    depends_on: subnet
    properties:
      image: {get_param: image}
      flavor: {get_param: size}
      networks: [{network: {get_resource: network}}]
      metadata: {label: {get_param: label}}
  done: {type: OS::Heat::WaitConditionHandle}
outputs:
  server: {value: {get_resource: server}}
  address: {value: {get_attr: [done, endpoint]}}
  token: {value: {get_attr: [done, token]}}
"""


@pytest.fixture(scope="module", autouse=True)
def deployed(cloud: Cloud) -> Iterator[None]:
    """They are no part of the first cloud, and would take the processor from the next tests."""
    cloud.bob("deploy", "heat", "barbican", "--yes", seconds=2 * BUILD_SECONDS)
    yield
    for name in ("heat", "barbican"):
        cloud.bob("undeploy", name, "--yes")


@pytest.fixture(scope="module")
def member(cloud: Cloud) -> Iterator[openstack.connection.Connection]:
    """Somebody with no more rights than any member of a project."""
    admin = cloud.openstack()
    project = admin.identity.create_project(name="office", domain_id="default")
    who = {"name": "clerk", "password": "of the lab", "domain_id": "default"}
    user = admin.identity.create_user(**who)
    role = admin.identity.find_role("member")
    admin.identity.assign_project_role_to_user(project, user, role)
    yield admin.connect_as(username=who["name"], password=who["password"], project_name="office")
    admin.identity.delete_user(user)
    admin.identity.delete_project(project)


def test_a_stack_is_made_changed_and_removed(
    cloud: Cloud, member: openstack.connection.Connection, tmp_path: Path
) -> None:
    admin, client = cloud.openstack(), member
    template = tmp_path / "stack.yaml"
    template.write_text(TEMPLATE)
    given: dict[str, Any] = {
        "template_file": str(template), "wait": True, "timeout": int(LONG),
        "image": defaults.find_image(admin, defaults.IMAGE).id,
        "size": defaults.ensure_size(admin, defaults.Size(1, 512, 4)).id,
    }  # fmt: skip

    def outputs() -> dict[str, str]:
        found = client.get_stack("lab").outputs
        return {each["output_key"]: each["output_value"] for each in found}

    client.create_stack("lab", label="first", **given)
    made = outputs()
    assert client.compute.get_server(made["server"]).metadata["label"] == "first"
    # As a virtual machine reports to its stack: by a user of Heat's own domain.
    told = requests.post(
        made["address"], json={"status": "SUCCESS"}, headers={"X-Auth-Token": made["token"]},
        verify=admin.session.verify, timeout=60,
    )  # fmt: skip
    assert told.ok, told.text

    client.update_stack("lab", label="second", **given)
    assert outputs()["server"] == made["server"]
    assert client.compute.get_server(made["server"]).metadata["label"] == "second"

    assert client.delete_stack("lab", wait=True)
    assert client.get_stack("lab") is None
    assert client.get_server(made["server"]) is None


def test_each_instance_reads_a_secret_also_after_a_restart(
    cloud: Cloud, member: openstack.connection.Connection
) -> None:
    keeper = member.key_manager
    secret = keeper.create_secret(name="lab", payload="läuft", payload_content_type="text/plain")

    def read() -> list[str]:
        headers = {"X-Auth-Token": keeper.get_token(), "Accept": "text/plain"}
        path = f"/v1/secrets/{secret.secret_id}/payload"
        return [cloud.ask_instance(each, path, headers) for each in cloud.instances("barbican")]

    def all_know() -> bool:
        return read() == ["läuft"] * 2

    await_true(all_know, what="two instances read it", deadline=LONG, interval=1.0)
    cloud.bob("service", "restart", "barbican", "--yes")
    await_true(all_know, what="new ones read it, too", deadline=LONG, interval=1.0)
    keeper.delete_secret(secret.secret_id)
