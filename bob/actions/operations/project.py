"""What `bob project set` does, requested in the web console."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall


class ProjectCall(OpenStackCall):
    """Also for a quota request that was granted."""

    name = "project"


KIND = ProjectCall()
