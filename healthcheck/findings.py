"""Findings: what was checked, its state, and how to fix it."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any


class Level(enum.IntEnum):
    """The severity of a finding. A note is informational and does not degrade health."""

    OK = 0
    NOTE = 1
    WARNING = 2
    CRITICAL = 3

    @property
    def word(self) -> str:
        """The lowercase name, as displayed and stored."""
        return self.name.lower()


STATUS = {
    Level.OK: "passing",
    Level.NOTE: "passing",
    Level.WARNING: "warning",
    Level.CRITICAL: "critical",
}
"""The Consul check status for each level."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check. `what` is one sentence, and `cure` the fix, if one is needed.

    Neither may contain numbers that vary between checks, because each new text costs the servers a
    write. `about` names where the real fault may lie: hosts ("n2") or parts of them ("n2/storage").
    `code` distinguishes findings with the same subject. `members` lists what is affected, like
    "osd.3"; an open alert is sent again when a member is added.
    """

    level: Level
    subject: str
    what: str
    cure: str = ""
    about: tuple[str, ...] = ()
    code: str = ""
    members: tuple[str, ...] = ()

    @property
    def bad(self) -> bool:
        """Whether the finding needs attention."""
        return self.level >= Level.WARNING

    def as_json(self) -> dict[str, Any]:
        """Return the finding as a JSON-serialisable dict, with the level by name."""
        document = {
            "level": self.level.word,
            "subject": self.subject,
            "what": self.what,
            "cure": self.cure,
        }
        optional = {"about": list(self.about), "code": self.code, "members": list(self.members)}
        return document | {name: value for name, value in optional.items() if value}

    @classmethod
    def from_json(cls, body: Mapping[str, Any]) -> Finding:
        """Parse `as_json` output, including an older Bob's. Raises `KeyError` if malformed."""
        level = Level[str(body["level"]).upper()]
        about, members = (tuple(map(str, body.get(name, ()))) for name in ("about", "members"))
        texts = str(body["subject"]), str(body["what"]), str(body["cure"])
        return cls(level, *texts, about, str(body.get("code", "")), members)


def ok(subject: str, what: str) -> Finding:
    """Return a finding with level OK."""
    return Finding(Level.OK, subject, what)


def worst(findings: Iterable[Finding]) -> Level:
    """Return the highest severity among the findings, or OK if there are none."""
    return max((finding.level for finding in findings), default=Level.OK)


def by_weight(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Sort the findings stably, most severe first."""
    return tuple(sorted(findings, key=lambda finding: -finding.level))
