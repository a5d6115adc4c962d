"""The application and its server."""

from __future__ import annotations

import ssl
from functools import cache

import uvicorn
from fastapi import FastAPI
from fastapi.staticfiles import StaticFiles
from starlette.routing import BaseRoute

import bob
from bob.web import failures
from bob.web.limits import Limiter, Slots
from bob.web.live import LiveUpdates
from bob.web.logins import Logins
from bob.web.protection import Protection
from bob.web.rendering import STATIC
from bob.web.routes import actions, pages, session, summary, uploads
from bob.web.site import Site
from bob.web.state import State
from inventory import NetworkName

CONNECTIONS = 2000
KEEP_ALIVE_SECONDS = 75  # longer than the load balancer keeps a connection


def _empty() -> FastAPI:
    """Create an application without routes."""
    return FastAPI(
        title="Bob",
        version=bob.__version__,
        openapi_url=None,
        redirect_slashes=False,
        responses={"default": {"model": failures.Problem, "description": "Refused, or failed"}},
        telemetry={"tracing": False, "metrics": False, "logs": False, "auto_configure": False},
        generate_unique_id_function=lambda route: route.name,
    )


@cache
def _routes() -> tuple[BaseRoute, ...]:
    """Build the routes, once: their schemas take seconds, and they hold no state."""
    app = _empty()
    for routes in (session, actions, uploads, pages, summary):
        routes.register(app)
    app.mount("/static", StaticFiles(directory=STATIC))
    return tuple(app.routes)


def create(site: Site) -> FastAPI:
    """Create the FastAPI application with all routes."""
    app = _empty()
    app.routes.extend(_routes())
    app.state.sources = State(site)
    app.state.logins = Logins(app.state.sources)
    app.state.actions, app.state.slots = Limiter(60.0), Slots(12)
    app.state.uploads = Slots(4)
    for kind in failures.HANDLED:
        app.add_exception_handler(kind, failures.respond)
    return app


def server(site: Site, tls: ssl.SSLContext) -> uvicorn.Server:
    """Build the HTTPS server.

    X-Forwarded-For is trusted only from the nodes, where the load balancer runs.
    """
    config = uvicorn.Config(
        Protection(failures.Stopping(LiveUpdates(create(site)))),
        ssl_context_factory=lambda *_: tls,
        http="h11",
        ws="none",
        loop="asyncio",
        lifespan="off",
        log_config=None,
        access_log=False,
        server_header=False,
        forwarded_allow_ips=[str(n.addresses[NetworkName.MGMT]) for n in site.context.nodes],
        limit_concurrency=CONNECTIONS,
        timeout_keep_alive=KEEP_ALIVE_SECONDS,
        timeout_graceful_shutdown=1,
    )
    return uvicorn.Server(config)
