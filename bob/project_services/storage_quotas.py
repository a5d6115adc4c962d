"""A project's quotas of S3, shares and each tier, in GiB; -1 means no limit of its own."""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.clients.openstack import VOLUME
from bob.errors import UsageError
from bob.keys import S3_QUOTAS
from bob.project_services import features
from bob.project_services.s3 import accounts
from bob.project_services.tenant import Tenant
from bob.storage import tiers

NAMES = {tiers.SHARE: features.SHARES, tiers.DEFAULT_TYPE: tiers.STANDARD}


def _keys(tenant: Tenant) -> dict[str, str]:
    return {
        NAMES.get(e["name"]) or e["name"]: f"gigabytes_{e['name']}" for e in tenant.volume_types
    }


def read(tenant: Tenant, consul: Consul) -> dict[str, int]:
    """Return the limits, as an admin."""
    keys, path = _keys(tenant), f"os-quota-sets/{tenant.project}"
    limits = tenant.send(VOLUME, "GET", path)["quota_set"] if keys else {}
    found = {name: limits.get(key, -1) for name, key in sorted(keys.items())}
    if features.S3 in features.deployed(consul):
        found[features.S3] = accounts.quota(consul, tenant.project)
    return found


def change(tenant: Tenant, consul: Consul, kind: str, limit: int) -> None:
    """Set one limit, as an admin."""
    if kind not in (known := read(tenant, consul)):
        raise UsageError(f"there is no quota {kind!r}", cure=f"Available: {', '.join(known)}.")
    if kind == features.S3:
        consul.kv.put(S3_QUOTAS + tenant.project, str(limit))
    else:
        body = {"quota_set": {_keys(tenant)[kind]: limit}}
        tenant.send(VOLUME, "PUT", f"os-quota-sets/{tenant.project}", body)
