"""The interface of what runs in a namespace."""

from __future__ import annotations

from abc import ABC, abstractmethod

from sidecars.netns.namespace import Namespace
from sidecars.netns.records import Assignment, Json
from sidecars.netns.units import Limits, Unit


class Rejected(ValueError):
    """A configuration is invalid. The previous one keeps running."""


class Resign(OSError):
    """This replica cannot serve, so its peer should get the VIP."""


class Program(ABC):
    """One kind of group. Its `unit`, if it has one, runs in the project's `slice`."""

    unit: Unit | None = None

    def __init__(self, namespace: Namespace, slice_: str, limits: Limits) -> None:
        self.namespace, self.slice, self.limits = namespace, slice_, limits

    def forwarding(self, wanted: Assignment) -> str:
        """Return nftables chains, if the namespace is to route."""
        return ""

    @abstractmethod
    def apply(self, wanted: Assignment) -> None:
        """Start or reconfigure it. Idempotent. Raises `Rejected` or `OSError`."""

    @abstractmethod
    def check(self) -> dict[str, bool]:
        """Return the results of its health checks. Raises `OSError` if it does not work."""

    def follow(self, wanted: Assignment, role: str) -> dict[str, bool]:
        """Act on its VRRP role, and return more results like `check`. Raises `OSError`."""
        return {}

    def counters(self) -> Json:
        """Return its statistics as of the last check."""
        return {}

    def report(self) -> Json:
        """Return what it tells its service."""
        return {}
