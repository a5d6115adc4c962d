"""Prepaid budgets. One that is used up blocks new resources, and stops nothing."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any

from pydantic import BaseModel

from bob.approvals import notices
from bob.clients.consul import Consul, Txn
from bob.errors import Permanent
from bob.identity import restrictions
from bob.identity.roles import Role
from bob.keys import BUDGETS_KEY
from bob.monitoring import documents

WARNINGS = 80, 95, 100  # percent


class Budget(BaseModel, frozen=True):
    """What a project may spend from the month `since` on. `spent` is null until it is computed."""

    name: str
    amount: Decimal
    currency: str
    since: str
    spent: Decimal | None = None

    @property
    def level(self) -> int:
        """The highest warning percentage that it has reached, or 0."""
        return max((e for e in WARNINGS if 100 * (self.spent or 0) >= e * self.amount), default=0)

    @property
    def used_up(self) -> bool:
        """Whether it blocks new resources."""
        return self.level == WARNINGS[-1]

    @property
    def sentence(self) -> str:
        """Its state, for a message."""
        amounts = f"{self.spent or 0:,.2f} of its budget of {self.amount:,.2f} {self.currency}"
        return f"{self.name} has spent {amounts.strip()}"


def read_all(consul: Consul) -> dict[str, Budget]:
    """Return the budgets by project id."""
    return {ident: Budget(**each) for ident, each in documents.read(consul, BUDGETS_KEY).items()}


def check(consul: Consul, project: str) -> None:
    """Raise `Permanent` if a project's budget is used up."""
    if (found := read_all(consul).get(project)) and found.used_up:
        raise Permanent(found.sentence, cure="Ask an admin to raise it: bob budget set")


def change(consul: Consul, project: str, how: Callable[[Budget | None], Budget | None]) -> None:
    """Replace or remove a budget, block or unblock its project, and warn at each new level."""

    def edit(known: dict[str, Any], txn: Txn) -> None:
        old = Budget(**known.pop(project)) if project in known else None
        if new := how(old):
            known[project] = new.model_dump(mode="json")
            if new.level > (old.level if old else 0):
                notices.queue(txn, _warning(project, new))
        blocked = (f"project/{ident}" for ident, each in known.items() if Budget(**each).used_up)
        restrictions.publish(txn, restrictions.BUDGET, blocked)

    restrictions.edit(consul, BUDGETS_KEY, edit)


def _warning(project: str, budget: Budget) -> notices.Notice:
    blocked = "New resources are blocked" + " once it is used up" * (not budget.used_up)
    return notices.Notice(
        title=budget.sentence,
        body=f"{blocked}. Existing ones keep running, and are still charged.",
        page=f"/projects/{project}",
        role=Role.PROJECT_ADMIN,
        scope=project,
        operators=True,
    )
