"""The steps of an upgrade that change nothing in the cloud: images, checks, the backup."""

from __future__ import annotations

from bob import releases
from bob.cloud.plan import COMPUTE
from bob.cloud.steps import run_on_every_host
from bob.cloud.upgrade.commands import Commands, Run
from bob.cloud.upgrade.plan import MARIADB, UpgradePlan
from bob.cloud.upgrade.stage import Stage, spec_of
from bob.database.operations.db_backup import MakeBackup
from bob.database.work import SECONDS
from bob.errors import Temporary
from bob.operations.step import Need, OperationContext, confirm_done
from bob.services.batch import BatchJob
from bob.services.catalogue import Catalogue
from bob.services.operations.deploy import BUILD_SECONDS, BuildImages, built
from bob.waiting import Deadline


def hop_image(context: OperationContext, plan: UpgradePlan, version: str) -> str:
    """Return the image that runs the migrations of an intermediate version."""
    recipe = releases.migration_recipe(version)
    if recipe in plan.hop_images:
        return plan.hop_images[recipe]
    found = built(context.about(context.target, {"release": plan.source}), {recipe: recipe})
    if recipe not in found:
        raise Temporary(f"the registry has no image {recipe}")
    return found[recipe]


class Images(Stage):
    """Builds what the workstation has not uploaded, and pulls the largest image on every host."""

    name = "images"
    title = "Build the images, and pull them"
    timeout = BUILD_SECONDS

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        plan = self.plan
        hops = {*map(releases.migration_recipe, plan.hops)} - {*plan.hop_images}
        for release, recipes in (
            (plan.release, plan.build),
            (plan.source, {name: name for name in hops}),
        ):
            step = BuildImages(self._own, recipes, fresh=plan.fresh)
            about = context.about(context.target, {"release": release})
            if recipes and (plan.fresh or step.probe(about).need is Need.NEEDED):
                step.apply(about, deadline.again())
                confirm_done(step, about)
        if COMPUTE in plan.services:
            self._pull(context, deadline.again())

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        BuildImages(self._own, {}).undo(context, deadline)
        self._job(context).end()

    def _pull(self, context: OperationContext, deadline: Deadline) -> None:
        """Pre-pull the compute image to shorten downtime; all images share its lower layers."""
        context.say("pulling the compute image on every host")
        image = self.upgraded(context, [COMPUTE])[COMPUTE].image
        run_on_every_host(self._job(context), self._own, image, "true", deadline)
        self._job(context).end()

    def _job(self, context: OperationContext) -> BatchJob:
        return BatchJob(context.nomad, f"pull-{context.operation.id.lower()}", "unpack")


class Check(Stage):
    """Runs online migrations and upgrade checks with the currently running images and APIs.

    Online migrations are safe at any time, and the next release needs them to be complete.
    """

    timeout = SECONDS

    def __init__(self, catalogue: Catalogue, plan: UpgradePlan, name: str, title: str) -> None:
        super().__init__(catalogue, plan)
        self.name, self.title = name, title

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        catalogue, runs = self.catalogue(context), {}
        for name in self.plan.services:
            if upgrade := catalogue.service(name).upgrade:
                spec = spec_of(context, name).spec
                checks = [f"{upgrade.check} || [ $? = 1 ]"] if upgrade.check else []  # 1: warnings
                runs[name] = Run(spec, spec.image or "", (*upgrade.online, *checks))
        Commands(context, self.name).carry_out(catalogue, runs, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        Commands(context, self.name).end(self.plan.services)


class Backup(Stage):
    """Backs up the database to another node, which verifies it by starting a server on it."""

    name = "backup"
    title = "Back up the database, and verify the backup"
    timeout = SECONDS

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        step = MakeBackup()
        if MARIADB in self.plan.services and step.probe(context).need is Need.NEEDED:
            step.apply(context, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if MARIADB in self.plan.services:
            MakeBackup().undo(context, deadline)
