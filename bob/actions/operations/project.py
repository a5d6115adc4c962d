"""The web console's equivalent of `bob project set`."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class ProjectCall(OpenStackCall):
    """Sets a project's quota, directly or for a granted quota request."""

    name = "project"


KIND = ProjectCall()
