"""What the manager knows of a site. A site is not trusted, so its summary is checked. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

STALE, NOT_SHARED = "stale", "not shared"
LEVELS = "critical", STALE, "warning", "unknown", "ok", NOT_SHARED  # worst first
FIGURES = "hosts", "hosts_down", "memory", "memory_used", "storage", "storage_used", "cost"
MOST_ALERTS, MOST_VMS, TEXT = 100, 50_000, 300
FRESH_SECONDS = 420.0


class Vm(NamedTuple):
    """A VM of a site."""

    id: str
    name: str
    state: str
    address: str
    project: str
    host: str


@dataclass(frozen=True)
class Summary:
    """A site's /api/v1/site. Each of `vms` is a `Vm` joined by tabs, which saves memory."""

    level: str
    headline: str
    alerts: list[str]
    versions: list[str]
    currency: str
    figures: dict[str, float | None]
    vms: list[str] | None


@dataclass(frozen=True)
class Site:
    """A cluster with its last summary, `read` at a Unix time. `error` is that of the last poll."""

    name: str
    console: str
    shared: bool
    summary: Summary | None = None
    read: float | None = None
    error: str = ""

    def level(self, now: float) -> str:
        """Return one of `LEVELS`. Old news of good health does not count."""
        if not self.shared:
            return NOT_SHARED
        if self.error or (self.read and now - self.read > FRESH_SECONDS):
            return STALE
        return self.summary.level if self.summary else "unknown"

    def row(self, now: float) -> dict[str, Any]:
        """Describe it without its VMs; what is unknown is None."""
        known = self.summary or Summary("", "", [], [], "", dict.fromkeys(FIGURES), None)
        return {
            "name": self.name,
            "console": self.console,
            "level": self.level(now),
            "headline": known.headline,
            "read": self.read,
            "error": self.error,
            "alerts": known.alerts,
            "versions": known.versions,
            "vms": None if known.vms is None else len(known.vms),
            **known.figures,
            "currency": known.currency,
        }


def parse(data: Any) -> Summary:
    """Check a summary. Raises `ValueError`."""
    try:
        vms = data["vms"] and data["vms"][:MOST_VMS]
        return Summary(
            data["level"] if data["level"] in ("ok", "warning", "critical") else "unknown",
            _text(data["headline"]),
            list(map(_text, data["alerts"][:MOST_ALERTS])),
            list(map(_text, data["versions"][:10])),
            _text(data["currency"]),
            {name: _number(data[name]) for name in FIGURES},
            None if vms is None else ["\t".join(_text(vm[k]) for k in Vm._fields) for vm in vms],
        )
    except (LookupError, TypeError, OverflowError) as error:
        raise ValueError("its response is not a summary") from error


def search(sites: Iterable[Site], words: str) -> Iterator[tuple[Site, Vm]]:
    """Yield the VMs whose fields and site contain all the words, ignoring case."""
    for site in sites:
        found = (site.summary and site.summary.vms) or []
        for word in {each for each in words.casefold().split() if each != site.name}:
            found = [each for each in found if word in each.casefold()]
        yield from ((site, Vm(*each.split("\t"))) for each in found)


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError
    text = value[:TEXT]
    return text if text.isprintable() else "".join(c if c.isprintable() else " " for c in text)


def _number(value: Any) -> float | None:
    return value if isinstance(value, int | float) and abs(value) < 2**63 else None
