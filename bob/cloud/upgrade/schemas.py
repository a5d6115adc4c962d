"""Database migrations, and their rollback from the backup."""

from __future__ import annotations

from bob import releases
from bob.cloud.upgrade.commands import Commands, Run
from bob.cloud.upgrade.plan import MARIADB, UpgradePlan
from bob.cloud.upgrade.preparing import hop_image
from bob.cloud.upgrade.stage import Stage, spec_of
from bob.database.backups import name_of
from bob.database.operations import db_restore
from bob.database.work import SECONDS
from bob.errors import Permanent
from bob.operations.step import OperationContext, Phase
from bob.services.catalogue import Catalogue
from bob.state import backups
from bob.waiting import Deadline


class Migrate(Stage):
    """Schema and online data migrations of one version, for all services at once."""

    timeout = SECONDS

    def __init__(self, catalogue: Catalogue, plan: UpgradePlan, version: str) -> None:
        super().__init__(catalogue, plan)
        self._version = version
        self.name = f"migrate-{version}"
        self.title = f"Migrate the databases to {version}"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        catalogue, runs = self.catalogue(context), {}
        upgrades = {
            name: upgrade
            for name in self.plan.services
            if (upgrade := catalogue.service(name).upgrade)
        }
        last = self._version == releases.named(self.plan.release).version
        new = self.upgraded(context, upgrades) if last else {}
        hop = hop_image(context, self.plan, self._version) if upgrades and not last else ""
        for name, upgrade in upgrades.items():
            spec = new[name] if last else spec_of(context, name).spec
            runs[name] = Run(spec, hop or spec.image or "", (*upgrade.migrate, *upgrade.online))
        Commands(context, self.name).carry_out(catalogue, runs, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Delete the job. The first migration, which is undone last, also restores the backup."""
        Commands(context, self.name).end(self.plan.services)
        first = next(iter(self.plan.hops), self._version)
        if self._version == first and MARIADB in self.plan.services:
            restore(context, deadline)


def restore(context: OperationContext, deadline: Deadline) -> None:
    """Restore this operation's database backup. The migrated data is set aside on its nodes."""
    name = name_of(context.operation.id)
    known = backups.read(context.consul, MARIADB).backups
    backup = next((each for each in known if each.id == name), None)
    if backup is None:
        raise Permanent(f"the backup {name} is no longer recorded", cure="See: bob db backups")
    context.say(f"restoring the backup {name}")
    steps = (
        db_restore.Unfold(),
        db_restore.StopServers(),
        db_restore.Swap(),
        db_restore.Commit(),
        db_restore.StartServers(),
        db_restore.Follow(),
    )
    about = context.about(MARIADB, {"backup": name, "node": backup.node})
    Phase("restore", "Restore the database", *steps).apply(about, deadline)
