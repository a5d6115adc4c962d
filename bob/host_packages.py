"""The Debian packages that Bob installs on hosts."""

from __future__ import annotations

from bob.backups import packages as backups
from bob.provision.host.packages import NEEDS
from bob.services.catalogue import Catalogue
from bob.storage import optional
from bob.storage import packages as storage
from bob.storage import steps as ceph


def own_packages(catalogue: Catalogue) -> frozenset[str]:
    """List all packages that Bob may install on a host, at once or on first use."""
    services = (
        each.name for name in catalogue.names() for each in catalogue.service(name).packages
    )
    gateways = (name for each in optional.NEEDS.values() for name in each.packages)
    return frozenset((*NEEDS, *ceph.NAMES, *gateways, *storage.ALL, *backups.ALL, *services))
