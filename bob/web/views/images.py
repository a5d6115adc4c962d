"""Disk images and ISOs."""

from __future__ import annotations

from bob.census import projects
from bob.web.visit import AsPerson


def images(visit: AsPerson) -> list[projects.Image] | None:
    """The public images and the project's own; all for admins and auditors. Null while unknown."""
    state, project = visit.state, "" if visit.user.reads_all else visit.user.project
    return visit.read(
        visit.source("Images", project, lambda: projects.images(state.cloud().api, project), 30)
    )
