"""The web console's equivalent of `bob launch` and `bob vm`."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class VmCall(OpenStackCall):
    """Launches or changes a VM. A member's call uses that member's Keystone token."""

    name = "vm"


KIND = VmCall()
