"""Tempest's tests of object storage and of several volume back ends."""

import re
from contextlib import contextmanager

TESTS = re.compile(
    r"tempest\.api\.(object_storage\.|volume\.admin\.test_(multi_backend|volume_retype)\.)"
)


@contextmanager
def settings(cloud, usual):
    """Add a second tier, and yield the settings for it."""
    identity = cloud.openstack().identity
    role = identity.find_role("ResellerAdmin") or identity.create_role(name="ResellerAdmin")
    cloud.bob("storage", "tier", "add", "tempest", "--yes")
    more = {
        "service_available": {"swift": True},
        # Debian 12's gateway signs temporary URLs only with SHA-1.
        "object-storage-feature-enabled": {
            "container_sync": False,
            "tempurl_digest_hashlib": "sha1",
        },
        "volume": {"backend_names": "ceph,bob-tier-tempest"},
        "volume-feature-enabled": {"multi_backend": True},
    }
    try:
        yield usual | {name: usual.get(name, {}) | each for name, each in more.items()}
    finally:
        identity.delete_role(role)
        cloud.bob("storage", "tier", "rm", "tempest", "--yes")
