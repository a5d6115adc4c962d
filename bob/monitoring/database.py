"""Queries and writes through the load balancer, with influxdb-client."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING, Any

from bob.clients import routes
from bob.clients.consul import Consul
from bob.errors import Temporary, UsageError
from bob.monitoring import settings
from bob.monitoring.settings import Settings
from bob.services.tls import endpoint
from sidecars.runtime.influx import METRICS, READER, ROBOT, Series, rows, trusting

if TYPE_CHECKING:
    from bob.state.operator_context import Context

CONNECT_MS, ANSWER_MS = 3_000, 60_000
BATCH_LINES = 2000
CURE = "See: bob monitoring status"


class Database:
    """An InfluxDB client. `ca` is in PEM.

    Calls raise `Temporary`, or `UsageError` for an invalid query.
    """

    def __init__(self, url: str, ca: str, credentials: Settings) -> None:
        self._url = url
        self._ca = ca
        self._credentials = credentials
        self._clients: dict[str, Any] = {}

    def query(
        self, text: str, params: Mapping[str, Any] | None = None, database: str = METRICS
    ) -> list[Series]:
        """Run InfluxQL; `params` are bound to $names. Times are in nanoseconds."""
        form = {"q": text, "db": database, "epoch": "ns", "params": json.dumps(params or {})}
        with _translated():
            response = self._client(READER).api_client.call_api(
                "/query",
                "POST",
                post_params=list(form.items()),
                header_params={"Content-Type": "application/x-www-form-urlencoded"},
                _return_http_data_only=True,
                _preload_content=False,
            )
            results = json.loads(response.data).get("results", ())
        for result in results:
            if "error" in result:
                raise _invalid(result["error"])
        return [series for result in results for series in result.get("series", ())]

    def rows(
        self, text: str, params: Mapping[str, Any] | None = None, database: str = METRICS
    ) -> list[dict[str, Any]]:
        """Run a query and return the points of all its series, each with its tags."""
        return [row for series in self.query(text, params, database) for row in rows(series)]

    def write(self, lines: Iterable[str], database: str = METRICS, policy: str = "") -> None:
        """Write points in line protocol, blocking until a relay has them on disk."""
        from influxdb_client.client.write_api import SYNCHRONOUS

        pending, api = iter(lines), self._client(ROBOT).write_api(SYNCHRONOUS)
        while batch := list(islice(pending, BATCH_LINES)):
            with _translated():
                api.write(f"{database}/{policy}", record="".join(batch).encode(errors="replace"))

    def _client(self, user: str) -> Any:
        from influxdb_client.client.influxdb_client import InfluxDBClient

        if user not in self._clients:
            client = InfluxDBClient(
                self._url,
                f"{user}:{self._credentials.password(user)}",
                org="-",
                auth_basic=True,
                timeout=(CONNECT_MS, ANSWER_MS),
                ssl_context=trusting(self._ca),
            )
            routes.follow_pools(client.api_client.rest_client.pool_manager)
            self._clients[user] = client
        return self._clients[user]


def _invalid(reason: str) -> UsageError:
    return UsageError(
        f"InfluxDB refused the request: {reason}",
        cure="Queries are read-only InfluxQL. List the metrics: bob metrics 'SHOW FIELD KEYS'",
    )


@contextmanager
def _translated() -> Iterator[None]:
    from influxdb_client.rest import ApiException
    from urllib3.exceptions import HTTPError

    try:
        yield
    except ApiException as error:
        try:
            reason = json.loads(error.body)["error"]
        except (ValueError, KeyError, TypeError):
            reason = f"HTTP {error.status} {error.reason}"
        if error.status in (400, 403):
            raise _invalid(reason) from None
        raise Temporary(f"monitoring is unavailable: {reason}", cure=CURE) from None
    except (HTTPError, OSError, ValueError) as error:
        raise Temporary(f"monitoring is unreachable: {error}", cure=CURE) from None


def on_node(credentials: Settings) -> Database:
    """Return a client for Bob's daemons on a node."""
    to = credentials.balancer(READER)
    return Database(f"https://{to.address}{to.prefix}", to.ca, credentials)


def require_deployed(consul: Consul) -> None:
    """Raise `UsageError` unless monitoring is deployed."""
    if not settings.is_deployed(consul):
        raise UsageError("monitoring is not deployed", cure="bob deploy monitoring")


def public_url(consul: Consul) -> str:
    """Return the monitoring URL for clients outside the cluster, which is always HTTPS."""
    url = endpoint.public_url(consul)
    if not url.startswith("https://"):
        port = endpoint.listeners(consul).https_port or endpoint.HTTPS_PORT
        url = endpoint.https_url(endpoint.public_host(consul), port)
    return url + settings.PREFIX


def on_workstation(context: Context) -> Database:
    """Return a client for commands, which connects through the public URL."""
    consul = context.consul()
    require_deployed(consul)
    credentials = settings.load(consul, context.nomad())
    return Database(public_url(consul), endpoint.trusted(consul), credentials)
