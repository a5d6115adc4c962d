"""An action on a VM in a vCenter."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class VmwareCall(OpenStackCall):
    """Has the worker call vSphere instead of OpenStack."""

    name = "vmware"


KIND = VmwareCall()
