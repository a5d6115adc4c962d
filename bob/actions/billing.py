"""Actions on prices and budgets."""

from __future__ import annotations

import time
from decimal import Decimal
from functools import partial

from pydantic import Field

from bob.actions.model import Action, Plan, Scene, Text, command
from bob.errors import UsageError
from bob.identity import extension
from bob.metering import budgets, prices, usage
from bob.metering.budgets import Budget
from bob.metering.usage import Price, Prices
from bob.monitoring.database import require_deployed


class SetPrices(Action):
    label = "Set prices"

    currency: str = Field("", title="Currency", max_length=16, examples=["EUR"])
    start: Text = Field("", title="From (UTC)", examples=["YYYY-MM-DD"])
    core_hour: Price = Field(title="Core, per hour")
    memory_gib_hour: Price = Field(title="GiB of memory, per hour")
    disk_gib_hour: Price = Field(title="GiB of root disk, per hour")
    volume_gib_hour: Price = Field(Decimal(0), title="GiB of volumes, per hour")
    snapshot_gib_hour: Price = Field(Decimal(0), title="GiB of snapshots, per hour")
    share_gib_hour: Price = Field(Decimal(0), title="GiB of shares, per hour")
    bucket_gib_hour: Price = Field(Decimal(0), title="GiB in buckets, per hour")
    image_gib_hour: Price = Field(Decimal(0), title="GiB of images, per hour")
    floating_ip_hour: Price = Field(Decimal(0), title="Floating IP, per hour")
    traffic_gib: Price = Field(Decimal(0), title="GiB sent")

    def plan(self, scene: Scene) -> Plan:
        new = Prices(**self.model_dump(exclude={"start"}))
        day = prices.day_of(start := prices.check(scene.consul, new, self.start, time.time()))
        line = command("usage", prices="FILE", save=True, from_=day)
        return Plan(
            f"Set prices from {day}", line, first=partial(prices.save, scene.consul, new, start)
        )


class SetBudget(Action):
    label = "Set the budget"

    project: Text
    amount: Decimal = Field(
        title="Total prepaid, including what is spent", ge=0, lt=10**12, decimal_places=2
    )

    def plan(self, scene: Scene) -> Plan:
        project, now = scene.project(self.project), time.time()
        require_deployed(scene.consul)
        extension.require(scene.consul)
        lists = prices.read_all(scene.consul)
        if (current := usage.prices_at(lists, now)) is None:
            raise UsageError("a budget needs prices", cure="bob usage --prices FILE --save")
        if any(each.currency != current.currency for start, each in lists.items() if start > now):
            raise UsageError("the currency is about to change", cure="Set the budget afterwards.")
        new = Budget(
            name=project.full_name,
            amount=self.amount,
            currency=current.currency,
            since=usage.month_of(now),
        )

        def change(old: Budget | None) -> Budget:
            return old.model_copy(update={"amount": self.amount}) if old else new

        return Plan(
            f"Set the budget of {project.name} to {self.amount:,.2f} {new.currency}".strip(),
            command("budget", "set", project.full_name, f"{self.amount:.2f}"),
            first=partial(budgets.change, scene.consul, project.id, change),
            project=project.id,
        )


class RemoveBudget(Action):
    label, destructive = "Remove the budget", True

    project: Text

    def plan(self, scene: Scene) -> Plan:
        known = budgets.read_all(scene.consul)  # its project may be deleted
        named = [ident for ident, each in known.items() if self.project in (ident, each.name)]
        if (ident := named[0] if len(named) == 1 else scene.project(self.project).id) not in known:
            raise UsageError("the project has no budget", cure="See: bob budget ls")
        return Plan(
            f"Remove the budget of {known[ident].name}",
            command("budget", "rm", known[ident].name),
            first=partial(budgets.change, scene.consul, ident, lambda _: None),
            warning=f"{known[ident].sentence}. This balance is forgotten.",
            project=ident,
        )
