"""Each view is a page at its path, and JSON at the same path below /api/v1."""

from __future__ import annotations

import inspect
import io
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict
from typing import Any, Generic, TypeVar

from fastapi import FastAPI, Request, Response
from pydantic import BaseModel

from bob.actions.audit_search import COLUMNS
from bob.metering.bill import By
from bob.spreadsheets import print_csv
from bob.web.rendering import render
from bob.web.source import Gap
from bob.web.views import (
    audit,
    backup_files,
    backups,
    bills,
    cluster,
    failures,
    graphs,
    hosts,
    images,
    k8s,
    metal,
    network,
    overview,
    people,
    placement,
    requests,
    storage,
    tasks,
    users,
    vms,
    vmware,
)
from bob.web.views.paging import Search
from bob.web.visit import API, AsManager, AsPerson

T = TypeVar("T")
View = Callable[..., Any]
PAGES: Mapping[str, View] = {
    "/overview": overview.overview,
    "/wall": overview.wall,
    "/vms": vms.vms,
    "/vms/{vm}": vms.vm,
    "/hosts": hosts.hosts,
    "/hosts/{host}": hosts.host,
    "/storage": cluster.storage,
    "/services": cluster.services,
    "/backups": backups.backups,
    "/backups/{subject}": backups.backup_history,
    "/backups/{subject}/{backup}/files": backup_files.backup_files,
    "/alerts": cluster.alerts,
    "/people": people.people,
    "/projects/{project}": people.project,
    "/networks/{project}": network.network,
    "/storage/{project}": storage.project_storage,
    "/kubernetes/{project}": k8s.kubernetes,
    "/tiers": storage.tiers,
    "/metal": metal.metal,
    "/placement": placement.placement,
    "/vmware": vmware.vmware,
    "/vmware/vm": vmware.vmware_vm,
    "/vmware/import": vmware.vmware_import,
    "/users": users.users,
    "/account": users.account,
    "/requests": requests.requests,
    "/requests/{ticket}": requests.request,
    "/images": images.images,
    "/audit": audit.audit,
    "/usage": bills.usage,
    "/what-if": failures.what_if,
    "/incidents": failures.incidents,
    "/tasks": tasks.tasks,
    "/tasks/{task}": tasks.task,
}


class Answer(BaseModel, Generic[T]):
    """A view's response. `gaps` names the data that is missing or stale."""

    data: T
    gaps: list[Gap]


def _add(app: FastAPI, path: str, view: View, *, page: bool = True) -> None:
    def as_json(request: Request, **given: Any) -> Any:
        return {"data": view(**given), "gaps": request.state.visit.gaps}

    def as_page(request: Request, **given: Any) -> Any:
        return render(request, view.__name__, view(**given))

    known = inspect.signature(view, eval_str=True)
    request = inspect.Parameter("request", inspect.Parameter.KEYWORD_ONLY, annotation=Request)
    for each in (as_json, as_page):
        vars(each)["__signature__"] = inspect.Signature([*known.parameters.values(), request])
    # The type argument is known only at run time.
    model = Answer[known.return_annotation]  # type: ignore[name-defined]
    app.get(
        API + path,
        name=view.__name__,
        description=view.__doc__,
        response_model=model,
        tags=["views"],
    )(as_json)
    if page:
        app.get(path, include_in_schema=False)(as_page)


def _csv(columns: Sequence[str], rows: Iterable[Mapping[str, Any]]) -> Response:
    print_csv(columns, rows, text := io.StringIO())
    return Response(text.getvalue(), media_type="text/csv")


def bill(visit: AsPerson, month: bills.Month = "", by: By = By.VM) -> Response:
    """The month's usage, as CSV."""
    rows = bills.of_month(visit, month, required=True).rows(by)
    return _csv(list(rows[0]) if rows else [], rows)


def export_audit(
    request: Request,
    visit: AsManager,
    q: Search = "",
    since: audit.Time = "",
    until: audit.Time = "",
) -> Response:
    """All matching events of the audit log, as CSV."""
    with request.app.state.slots.taken():
        return _csv(COLUMNS, map(asdict, audit.events(visit, q, since, until)))


def description(request: Request, visit: AsPerson) -> dict[str, Any]:
    """The OpenAPI description of this API."""
    return dict(request.app.openapi())


def register(app: FastAPI) -> None:
    """Add the page and API routes of all views to the app."""
    for path, view in PAGES.items():
        _add(app, path, view)
    _add(app, "/graphs/{kind}", graphs.graphs, page=False)
    app.get(f"{API}/usage.csv", response_class=Response, tags=["views"])(bill)
    app.get(f"{API}/audit.csv", response_class=Response, tags=["views"])(export_audit)
    download = f"{API}/backups/{{subject}}/{{backup}}/download"
    app.get(download, response_class=Response, tags=["views"])(backup_files.download)
    app.get(f"{API}/openapi.json", tags=["views"])(description)
