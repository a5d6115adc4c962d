"""OpenStack's own client, patient with services that are away for a moment."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, TypeVar

import openstack
from keystoneauth1.exceptions import ClientException, ConnectFailure, DiscoveryFailure
from keystoneauth1.session import Session
from openstack.exceptions import SDKException

from bob import logs
from bob.clients import routes
from bob.cloud import room
from bob.cloud.defaults import Cloud
from bob.waiting import Deadline, sleep

T = TypeVar("T")
ANSWER_SECONDS = 180.0  # as long as the load balancer waits: a saturated Nova needs over a minute
TRIES = 15
PAUSE_SECONDS = 2.0
AWAY = 503  # nobody was there to take the request
UNCERTAIN = (502, AWAY)
REPEATABLE = ("GET", "HEAD", "DELETE")


class _OwnLog(logging.Handler):
    """Python would print to the terminal what the library says of each try."""

    def emit(self, record: logging.LogRecord) -> None:
        logs.get().warning("openstack", said=record.getMessage())


_LIBRARY = logging.getLogger("keystoneauth")
_LIBRARY.addHandler(_OwnLog())
_LIBRARY.propagate = False


class PatientSession(Session):
    """Asks again while an entry moves to another host, or a service starts.

    What makes something new is sent again only if nobody has taken it: there could be two of it.
    A request that times out is not sent again: fifteen such tries would take most of an hour.
    """

    def request(self, url: str, method: str, *rest: Any, **options: Any) -> Any:
        """See keystoneauth1."""
        repeatable = method in REPEATABLE or url.endswith("/auth/tokens")
        if "data" not in options:  # a file is read only once
            options |= {
                "status_code_retries": TRIES,
                "status_code_retry_delay": PAUSE_SECONDS,
                "retriable_status_codes": UNCERTAIN if repeatable else (AWAY,),
            }
        ask = partial(super().request, url, method, *rest, **options)
        return _insist(ask, ConnectFailure) if repeatable else ask()

    def get_auth_headers(self, auth: Any = None) -> dict[str, str] | None:
        """See keystoneauth1. Nothing was asked for yet when it does not find Keystone."""
        return _insist(partial(super().get_auth_headers, auth), DiscoveryFailure)


def _insist(ask: Callable[[], T], away: type[Exception]) -> T:
    """Ask again after such an error, for as long as after a status that says "not now"."""
    limit = Deadline(TRIES * PAUSE_SECONDS)
    while True:
        try:
            return ask()
        except away:
            if limit.passed():
                raise
            sleep(PAUSE_SECONDS)


@contextmanager
def connected(login: Mapping[str, str]) -> Iterator[Cloud]:
    """OpenStack's client, by variables like OS_AUTH_URL; its errors become ours."""
    site = openstack.config.get_cloud_region(
        load_envvars=False,
        load_yaml_config=False,
        auth_url=login["OS_AUTH_URL"],
        username=login["OS_USERNAME"],
        password=login["OS_PASSWORD"],
        project_name=login["OS_PROJECT_NAME"],
        user_domain_id=login["OS_USER_DOMAIN_ID"],
        project_domain_id=login["OS_PROJECT_DOMAIN_ID"],
        region_name=login["OS_REGION_NAME"],
        cacert=login.get("OS_CACERT"),
        api_timeout=ANSWER_SECONDS,
        compute_default_microversion="2.87",  # the last one that tells the processors of hosts
        app_name="bob",
    )
    site.set_session_constructor(PatientSession)
    try:
        with openstack.connection.Connection(config=site) as cloud:
            routes.follow(cloud.session.session)
            cloud.session.get_token()
            yield cloud
    except (ClientException, SDKException) as error:
        raise room.explain(error) from error
