"""What `bob launch` and `bob vm` do, requested in the web console."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class VmCall(OpenStackCall):
    """A member's runs with that member's Keystone token."""

    name = "vm"


KIND = VmCall()
