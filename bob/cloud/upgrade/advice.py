"""What `bob doctor` says about the cloud's release and the age of its images."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from bob import releases
from bob.services.release import ReleaseRecord
from healthcheck.findings import Finding, Level

OLD = timedelta(days=60)  # Debian's point releases are about two months apart


def decide(record: ReleaseRecord | None, now: datetime) -> Iterator[Finding]:
    """Yield notes about an old release or old images. Notes do not affect the exit code."""
    release = releases.known().get(record.name) if record else None
    if record is None or release is None:
        return
    if release.upgrade:
        ended = f"reached its end of life on {release.end_of_life}"
        yield Finding(
            Level.NOTE,
            "OpenStack",
            f"{release.title} {ended if release.end_of_life else 'is not the latest release'}",
            f"Upgrade to {releases.named(release.upgrade.to).title}: bob upgrade cloud",
        )
    age = now - datetime.fromtimestamp(record.built, UTC) if record.built else None
    if age is None or age > OLD:
        old = f"{age.days} days old" if age else "of unknown age"
        yield Finding(
            Level.NOTE,
            "service images",
            f"are {old} and may lack security fixes",
            "Rebuild them and roll them out: bob upgrade cloud --patches",
        )
