"""Builds the requests on services that the CLI and the web console share."""

from __future__ import annotations

from typing import Literal

from bob.operations.record import Request


def scale(service: str, count: int | Literal["auto"], up_to: int | None = None) -> Request:
    """Set a service's number of instances, or a range for autoscaling, or the catalogue's rule."""
    return Request("scale", service, {"count": count} | ({"up_to": up_to} if up_to else {}))


def restart(service: str) -> Request:
    """Restart a service's instances in turn."""
    return Request("restart", service)
