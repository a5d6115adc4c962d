"""The numbers behind the graphs."""

from __future__ import annotations

from bob.actions.users import Forbidden, NotFound
from bob.web.metrics import Chart, Kind, Period, charts
from bob.web.visit import AsPerson


def graphs(
    visit: AsPerson, kind: Kind, name: str = "", period: Period = Period.hour
) -> list[Chart]:
    """Metrics over time. `name` is a VM's id or a host. Members see only their project's VMs."""
    state = visit.state
    if kind is Kind.vm:
        visit.vm(name)
    elif not visit.user.reads_all:
        raise Forbidden(f"this is not open to the role {visit.user.role}")
    elif name and all(each.name != name for each in state.site.context.nodes):
        raise NotFound("there is no such host")
    key = kind, name, period
    return visit.read(visit.source("Graphs", key, lambda: charts(state.database(), *key), 30)) or []
