"""The web console's equivalent of `bob project set`, `bob lb`, `bob firewall` and `bob vpn`."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class ProjectCall(OpenStackCall):
    """Changes a project's quota or its network services."""

    name = "project"


KIND = ProjectCall()
