"""The steps that bring Cinder in line with the record of tiers."""

from __future__ import annotations

import json

from bob.clients.openstack import VOLUME, Json
from bob.errors import Permanent
from bob.keys import ARRAY_SECTIONS
from bob.operations.once import Once
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.services.catalogue.render import given
from bob.services.configuration.store import keep_items
from bob.storage import optional, record, tiers
from bob.tiers import backends
from bob.waiting import Deadline

SCOPE = "storage-tiers"
LUKS = {
    "provider": "luks",
    "cipher": "aes-xts-plain64",
    "key_size": 256,
    "control_location": "front-end",
}
SUPPORT = {"cinder": "sidecars.openstack.cinder_start", "compute": "sidecars.compute.nas"}


def has_cinder(context: OperationContext) -> bool:
    """Return whether Cinder is deployed. A primary export is attached before that."""
    return "cinder" in context.view().services


def check_jobs(context: OperationContext) -> None:
    """Raise `Permanent` if an earlier Bob has deployed the services that tiers rely on."""
    for name, module in SUPPORT.items():
        if (job := context.nomad.jobs.get(name)) and module not in json.dumps(job):
            raise Permanent(f"the service {name} is too old for tiers: bob deploy cloud")


def publish(context: OperationContext) -> None:
    """Give the services their configuration. A change restarts cinder-volume."""
    known, found = tiers.read(context.consul), context.consul.kv.list(ARRAY_SECTIONS)
    secrets = {each.key.removeprefix(ARRAY_SECTIONS): each.json() for each in found}
    for name in known.of(tiers.CEPHFS):
        (key,) = record.keys_of(context, [optional.SHARES_USER]).values()
        secrets[name] = {"shares_key": key}
    for service, items in backends.items(known, secrets).items():
        keep_items(context.nomad.variables, given(service), items)


def types_of(api: Api) -> dict[str, Json]:
    """Return all volume types by name."""
    return {e["name"]: e for e in api.listed(VOLUME, "/types", "volume_types", is_public="None")}


def own_types(api: Api, tier: str) -> list[Json]:
    """Return the volume types that select a tier."""
    label, found = backends.backend_name(tier), types_of(api).values()
    return [each for each in found if each["extra_specs"].get("volume_backend_name") == label]


class Types(Once):
    """Create the volume types. Each stays private until it is complete."""

    name = "types"
    title = "Create the volume types"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not has_cinder(context):
            return
        known = types_of(api := Api(context))
        for name, each in backends.types(tiers.read(context.consul)).items():
            new = {
                "name": name,
                "description": each.description,
                "extra_specs": {"volume_backend_name": each.backend} if each.backend else {},
                "os-volume-type-access:is_public": not each.encrypted,
            }
            if name not in known:
                known[name] = api.ask(VOLUME, "POST", "/types", {"volume_type": new})["volume_type"]
            path = f"/types/{known[name]['id']}"
            if each.encrypted:
                if not api.ask(VOLUME, "GET", f"{path}/encryption"):
                    api.ask(VOLUME, "POST", f"{path}/encryption", {"encryption": LUKS})
                if context.target in (tiers.tier_name(name), "encryption"):
                    api.ask(VOLUME, "PUT", path, {"volume_type": {"is_public": True}})
