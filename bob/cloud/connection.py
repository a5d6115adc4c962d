"""The OpenStack SDK client, with retries for brief service outages."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Thread
from typing import Any, TypeVar, cast

import openstack
from keystoneauth1.exceptions import ClientException, ConnectFailure, DiscoveryFailure, Unauthorized
from keystoneauth1.session import Session
from openstack.exceptions import SDKException

from bob import logs
from bob.clients import routes
from bob.clients.openstack import Client
from bob.clients.openstack.session import SharedToken
from bob.cloud import room, tokens
from bob.cloud.access import NOVA_VERSION
from bob.cloud.defaults import Cloud
from bob.waiting import Deadline, sleep

T = TypeVar("T")
ANSWER_SECONDS = 180.0  # matches the load balancer's timeout: a saturated Nova needs over a minute
TRIES = 15
PAUSE_SECONDS = 2.0
AWAY = 503  # no backend received the request
UNCERTAIN = (502, AWAY)
CHEAP = {
    "compute": "/flavors?limit=1",
    "image": "/v2/info/import",
    "placement": "/resource_classes",
}
REPEATABLE = ("GET", "HEAD", "DELETE")


class _OwnLog(logging.Handler):
    """Sends keystoneauth's retry messages to Bob's log instead of the terminal."""

    def emit(self, record: logging.LogRecord) -> None:
        logs.get().warning("openstack", said=record.getMessage())


_LIBRARY = logging.getLogger("keystoneauth")
_LIBRARY.addHandler(_OwnLog())
_LIBRARY.propagate = False


class PatientSession(Session):
    """A session that retries while a load balancer fails over or a service starts.

    A non-idempotent request is retried only if no backend received it, to avoid duplicates.
    Timeouts are not retried: fifteen of them would take most of an hour.
    """

    def request(self, url: str, method: str, *rest: Any, **options: Any) -> Any:
        """Send a request, retrying where that is safe."""
        repeatable = method in REPEATABLE or url.endswith("/auth/tokens")
        if "data" not in options:  # a file body cannot be replayed
            options |= {
                "status_code_retries": TRIES,
                "status_code_retry_delay": PAUSE_SECONDS,
                "retriable_status_codes": UNCERTAIN if repeatable else (AWAY,),
            }
        ask = partial(super().request, url, method, *rest, **options)
        return _insist(ask, ConnectFailure) if repeatable else ask()

    def get_auth_headers(self, auth: Any = None) -> dict[str, str] | None:
        """Authenticate, retrying Keystone discovery: the actual request has not been sent yet."""
        return _insist(partial(super().get_auth_headers, auth), DiscoveryFailure)


def _insist(ask: Callable[[], T], away: type[Exception]) -> T:
    """Call `ask`, retrying on `away` for as long as an HTTP 503 would be retried."""
    limit = Deadline(TRIES * PAUSE_SECONDS)
    while True:
        try:
            return ask()
        except away:
            if limit.passed():
                raise
            sleep(PAUSE_SECONDS)


@contextmanager
def connected(
    login: Mapping[str, str], token_file: Path | None = None, *, proxied: bool = False
) -> Iterator[Cloud]:
    """Log in with variables like OS_AUTH_URL and yield the client, translating its errors.

    The token in `token_file` is reused if Keystone still accepts it, and replaced otherwise.
    `proxied` honors `https_proxy`, which a member may need; operators have a route to the cluster.
    """
    options = {name.removeprefix("OS_").lower(): value for name, value in login.items()}
    try:
        with _open(options, tokens.load(token_file), proxied=proxied) as cloud:
            if token_file:
                tokens.store(token_file, token_of(cloud))
            yield cloud
    except (ClientException, SDKException) as error:
        if token_file and isinstance(error, Unauthorized):
            with suppress(OSError):
                token_file.unlink()
        raise room.explain(error, login.get("OS_USERNAME", "")) from error


def token_of(cloud: Cloud) -> tokens.Token:
    """Return the client's current token."""
    state, config = json.loads(str(cloud.session.auth.get_auth_state())), cloud.config.config
    ca = str(Path(config["cacert"]).expanduser().absolute()) if config.get("cacert") else ""
    region = config.get("region_name") or ""
    return tokens.Token(
        state["auth_token"], state["body"]["token"], ca, config["interface"], region
    )


def light_client(cloud: Cloud) -> Client:
    """Return Bob's own client with the SDK's token, for code that the daemons share."""
    token = token_of(cloud)
    login = dict.fromkeys(("username", "password", "project"), "") | {
        "auth_url": cloud.config.config["auth"]["auth_url"],
        "region": token.region,
        "interface": token.interface,
        "ca": token.ca_file and Path(token.ca_file).read_text(),
    }
    return Client(login, token=SharedToken(token.id, token.document, float("inf")))


def warm_up(cloud: Cloud) -> None:
    """Prime the services' token caches in the background while the caller starts on Neutron.

    Each service validates a new token with Keystone, which takes ten times as long as a request.
    """

    def ask(service: str, path: str) -> None:
        with suppress(ClientException):
            endpoint = {"service_type": service, "interface": cloud.config.config["interface"]}
            cloud.session.get(path, endpoint_filter=endpoint, raise_exc=False)

    for each in CHEAP.items():
        Thread(target=ask, args=each, daemon=True).start()


@contextmanager
def in_project(cloud: Cloud, project: str) -> Iterator[Cloud]:
    """Yield an admin's client rescoped to `project`, granting the admin role there first."""
    if project == cloud.current_project_id:
        yield cloud
        return
    (role,) = cloud.identity.roles(name="admin")
    cloud.identity.assign_project_role_to_user(project, cloud.current_user_id, role)
    with _like(cloud, project_id=project) as scoped:
        yield scoped


def service_token(cloud: Cloud, user: str, password: str) -> str:
    """Return a token for one of OpenStack's service users."""
    scope = {"project_name": "service", "project_domain_id": "default"}
    with _like(cloud, username=user, password=password, **scope) as other:
        return str(other.auth_token)


def _like(cloud: Cloud, **changes: str) -> Cloud:
    known = cloud.config.config
    auth = {key: value for key, value in known["auth"].items() if not key.startswith("project_")}
    same = {key: known.get(key) for key in ("cacert", "region_name", "interface")}
    return _open(same | auth | changes, proxied=cloud.session.session.trust_env)


def _reuse(session: Any, token: str) -> None:
    """Reuse a token if it is valid. Keystone's response also refreshes its roles and catalog."""
    url = session.auth.auth_url.rstrip("/").removesuffix("/v3") + "/v3/auth/tokens"
    headers = dict.fromkeys(("X-Auth-Token", "X-Subject-Token"), token)
    answer = session.get(url, headers=headers, authenticated=False, raise_exc=False)
    if answer.ok:
        session.auth.set_auth_state(json.dumps({"auth_token": token, "body": answer.json()}))


def _open(
    options: Mapping[str, Any], token: tokens.Token | None = None, *, proxied: bool = False
) -> Cloud:
    if not options.get("cacert") and (bundle := os.environ.get("REQUESTS_CA_BUNDLE")):
        options = {**options, "cacert": bundle}  # requests ignores it unless `trust_env` is set
    site = openstack.config.get_cloud_region(
        load_envvars=False,
        load_yaml_config=False,
        api_timeout=ANSWER_SECONDS,
        compute_default_microversion=NOVA_VERSION,
        app_name="bob",
        **options,
    )
    site.set_session_constructor(PatientSession)
    cloud = cast(Cloud, openstack.connection.Connection(config=site))
    cloud.session.session.trust_env = proxied
    routes.follow(cloud.session.session)
    if known := token.id if token else options.get("token"):  # an API token's cannot be exchanged
        _reuse(cloud.session, known)
    cloud.session.get_token()
    return cloud
