"""Renders pages from templates. A live update gets only the content, and only if it changed."""

from __future__ import annotations

import hashlib
import time
import zlib
from contextvars import ContextVar
from functools import cache
from http import HTTPStatus
from pathlib import Path
from typing import Any

from fastapi import Request, Response
from fastapi.responses import HTMLResponse
from jinja2 import Environment, FileSystemLoader, StrictUndefined

from bob import units
from bob.actions.registry import ACTIONS
from bob.durations import rounded, timestamp
from bob.web import links, qr
from bob.web.protection import CSP, POLICY
from bob.web.source import LOADING
from bob.web.visit import Visit
from bob.whatif.predict import count_vms

STATIC = Path(__file__).with_name("static")
VERSION = "X-Version"
TONES = {
    "good": "ok up alive running done healthy granted resolved on active restarts migrates moves "
    "available connected imported",
    "warn": "warning degraded pending paused impaired aborting clearing disabled left interrupted",
    "bad": "critical down failed firing refused no-room stops absent fencing evacuating fenced "
    "blocked error",
    "busy": "approved building changing working maintenance migrating unfencing joining leaving",
}
size = units.binary
_VISIT: ContextVar[Visit | None] = ContextVar("visit")  # macros have no access to the context
TONE_OF = {word: tone for tone, words in TONES.items() for word in words.split()}


def age(at: float) -> str:
    """Format the time since `at` coarsely, so that a page changes at most once a minute."""
    seconds = time.time() - at
    return "under a minute" if seconds < 60 else "1 min" if seconds < 120 else rounded(seconds)


def months(chosen: str) -> list[str]:
    """List the last 24 months and `chosen` as YYYY-MM, newest first."""
    now = time.gmtime()
    last = (divmod(12 * now.tm_year + now.tm_mon - back, 12) for back in range(1, 25))
    return sorted({chosen, *(f"{year}-{month + 1:02}" for year, month in last)}, reverse=True)


def _may(action: str) -> bool:
    """Return whether to show an action's button to the user whose page is being rendered."""
    return bool(
        (visit := _VISIT.get()) and not visit.read_only and visit.user.has(ACTIONS[action].roles)
    )


@cache
def _environment() -> Environment:
    made = Environment(
        loader=FileSystemLoader(STATIC.with_name("templates")),
        autoescape=True,
        auto_reload=False,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    made.filters.update(
        size=size,
        drive=units.decimal,
        mib=lambda number: size(number * units.MIB),
        age=age,
        timestamp=timestamp,
        duration=rounded,
        tone=lambda word: TONE_OF.get(word, "plain"),
        vms=count_vms,
    )
    files = (each.read_bytes() for each in sorted(STATIC.rglob("*.*")))
    made.globals.update(
        assets=zlib.crc32(b"".join(files)),
        actions=ACTIONS,
        months=months,
        LOADING=LOADING,
        may=_may,
        qr=qr.drawing,
    )
    return made


def render(request: Request, template: str, data: Any, status: int = HTTPStatus.OK) -> Response:
    """Render a template as a full page, or as a fragment for a live update.

    For a logged-in user, the response includes a link code to resume the session on another server.
    """
    visit, site = getattr(request.state, "visit", None), request.app.state.sources.site
    live = "HX-Request" in request.headers
    servers = [links.url(each) for each in links.server_hosts(site.context)] if visit else []
    handover = request.app.state.logins.seal.code(visit.session) if visit else ""
    _VISIT.set(visit)
    text = (
        _environment()
        .get_template(f"{template}.html")
        .render(
            d=data,
            visit=visit,
            user=visit and visit.user,
            url=request.url,
            servers=servers,
            query=request.query_params,
            cluster=site.context.cluster,
            node=site.node,
            layout="live.html" if live else "layout.html",
            handover=handover,
        )
    )
    of_vm = visit and not live and "vm" in request.path_params
    frames = (request.app.state.sources.consoles.get(1.0) if of_vm else None) or ["'none'"]
    headers = {
        "X-Handover": handover,
        "X-Server": site.node if visit and visit.user.admin else "",
        VERSION: hashlib.sha256(text.encode()).hexdigest()[:16],
        CSP: f"{' '.join((POLICY, *servers))}; frame-src {' '.join(frames)}",
    }
    response = HTMLResponse(text, HTTPStatus.OK if live else status, headers)
    if live and visit and template not in ("problem", "form"):
        request.state.page = response  # for `bob.web.live`
    if live and request.headers.get(VERSION) == headers[VERSION]:
        return Response(status_code=HTTPStatus.NO_CONTENT, headers=headers)
    return response
