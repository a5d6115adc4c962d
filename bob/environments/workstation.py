"""The workstation's side of environments: defining and extending them, and listing their VMs."""

from __future__ import annotations

import base64
import re
import time
from collections.abc import Sequence
from typing import Any

from bob.clients.consul import Consul
from bob.cloud import networks
from bob.cloud.defaults import Cloud
from bob.durations import parse_seconds
from bob.environments import record
from bob.environments.record import Environment
from bob.errors import UsageError
from bob.keys import ENVIRONMENTS
from bob.operations.record import new_id
from bob.state.cluster_records import ClusterRecords
from bob.vms import launch, machines
from bob.vms.machines import Machine
from bob.vms.session import Session


def check_name(name: str) -> None:
    """Raise `UsageError` unless `name` is a valid environment name."""
    if not re.fullmatch(record.NAME, name):
        raise UsageError(
            f"{name!r} is not a valid environment name",
            cure="Use up to 40 lowercase letters, digits and hyphens.",
        )


def describe(
    session: Session, name: str, request: launch.LaunchRequest, images: Sequence[str], ttl: int
) -> Environment:
    """Build the record for a new environment, raising if its VMs could not start."""
    cloud, size, network = session.cloud, request.size, request.nics[0].network
    if network.site_dhcp:
        raise UsageError(
            f"an environment needs a network with an address range, unlike {network.name}",
            cure="Choose another --network.",
        )
    if any(cloud.identity.projects(name=record.PROJECT_PREFIX + name, domain_id="default")):
        raise _exists(name)
    found = [session.image(each, size) for each in images]
    networks.check_addresses(cloud, network, len(request.names))
    launch.check_hosts(cloud, request, session.warn)
    server: dict[str, Any] = {"networks": [{"uuid": network.id}], "config_drive": True}
    if request.user_data:
        server["user_data"] = base64.b64encode(request.user_data).decode()
    return Environment(
        name=name,
        id=new_id().lower(),
        expires=time.time() + ttl,
        images=tuple({"imageRef": i.id, "metadata": launch.metadata_of(request, i)} for i in found),
        server=server,
        flavor={"vcpus": size.cores, "ram": size.memory, "disk": size.disk},
        public_key=request.key.public if request.key else "",
        ports=request.ports,
    )


def store(management: Consul, new: Environment) -> None:
    """Store a new environment's record. From then on the robot removes it at expiry."""
    if not management.kv.put(ENVIRONMENTS + new.name, new.model_dump_json(), cas=0):
        raise _exists(new.name)


def _exists(name: str) -> UsageError:
    return UsageError(f"the environment {name} already exists", cure="See: bob env ls")


def extend(management: Consul, known: Environment, seconds: int) -> None:
    """Postpone the expiry. Raises `UsageError` past `LONGEST`, or once removal has begun."""

    def later(now: Environment) -> dict[str, Any]:
        expires = max(now.expires, time.time()) + seconds
        if now.removing:
            raise UsageError(f"{now.name} is being removed", cure="Add a new one: bob env add")
        if expires > time.time() + parse_seconds(record.LONGEST, longest=record.LONGEST):
            raise UsageError(
                f"an environment expires within {record.LONGEST}", cure="Extend it by less."
            )
        return {"expires": expires}

    record.update(ClusterRecords(management), known, later)


def vms(cloud: Cloud, known: Environment) -> list[Machine]:
    """List all VMs in the environment's project."""
    projects = cloud.identity.projects(tags=known.label)
    return [vm for each in projects for vm in machines.listed(cloud, project_id=each.id)]
