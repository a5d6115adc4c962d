"""The workstation's part of a deployment: prepare hosts, await the rollout, probe services."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter

from bob.clients import routes
from bob.clients.consul import Consul, ServiceInstance
from bob.clients.nomad import Nomad
from bob.clients.ssh import Fleet
from bob.errors import DeadlinePassed
from bob.services.deploy.intent import Intent, Item, prepare, refuse_unplaced
from bob.services.deploy.rollout import await_serving
from bob.services.tls.endpoint import (
    HAPROXY,
    S3_PORT,
    Listeners,
    ca_file,
    configured_url,
    https_url,
    listeners,
    public_hosts,
    shared_address,
)
from bob.waiting import Deadline, wait_for

REQUEST_SECONDS = 3.0
ANSWER_BYTES = 2**20  # read limit: a response may be a whole disk image
HEALTHY_SECONDS = 300.0  # matches the robot's timeout for a service
PLACEABLE_SECONDS = 60.0  # Nomad checks for new drivers every 30 s


@dataclass(frozen=True)
class Reply:
    """A successful response. `text` is the body, or "" if that is binary."""

    url: str
    text: str
    https_url: str | None = None


@dataclass(frozen=True)
class Tls:
    """How to reach a load balancer over HTTPS: its port, certificate name and CA file."""

    port: int
    name: str
    ca_file: Path


class _Named(HTTPAdapter):
    """An adapter that verifies the certificate against `name` instead of the URL's host."""

    def __init__(self, name: str) -> None:
        self._name = name
        super().__init__()

    def init_poolmanager(self, *args: Any, **options: Any) -> None:
        super().init_poolmanager(*args, **options, server_hostname=self._name)


def ask(
    routers: tuple[ServiceInstance, ...],
    service: str,
    deadline: Deadline,
    paths: Sequence[str] = ("/",),
    tls: Tls | None = None,
) -> Reply:
    """Wait until every load balancer routes to the service, and return the first one's reply.

    A load balancer may not have discovered the service yet. Success on any of `paths` is enough,
    since not every service responds at its root. Raises `DeadlinePassed` with the last error from
    each failing load balancer.
    """
    replies: dict[str, Reply] = {}
    said: dict[str, str] = {}
    entries = [
        f"{https_url(each.address, tls.port)}/{service}"
        if tls
        else f"http://{each.address}:{each.port}/{service}"
        for each in routers
    ]

    def all_answered() -> bool:
        for entry in entries:
            for path in paths:
                if entry in replies:
                    continue
                reply = _get(entry + path, tls)
                if isinstance(reply, Reply):
                    replies[entry] = reply
                else:
                    said[entry] = reply
        return len(replies) == len(entries)

    try:
        wait_for(all_answered, what=f"a response from {service}", deadline=deadline)
    except DeadlinePassed as error:
        reasons = "; ".join(said[entry] for entry in entries if entry not in replies)
        raise DeadlinePassed(
            f"{error} ({reasons})",
            cure=f"Check that the workstation can reach the mgmt network, and read the logs: bob "
            f"service logs {service}",
        ) from error
    return replies[entries[0]]


def _get(url: str, tls: Tls | None) -> Reply | str:
    """GET a URL, and return the reply or an error message."""
    try:
        with requests.Session() as session:
            session.trust_env = False  # the workstation's proxy cannot reach the cluster
            if tls:
                session.verify = str(tls.ca_file)
                session.mount("https://", _Named(tls.name))
            routes.follow(session)
            with session.get(url, timeout=REQUEST_SECONDS, stream=True) as answer:
                if not answer.ok:
                    return f"{url}: {answer.status_code} {answer.reason}"
                body = next(answer.iter_content(ANSWER_BYTES), b"")
                encoding = answer.encoding or "utf-8"
    except requests.RequestException as error:
        return f"{url}: {error}"
    return Reply(url, "" if b"\0" in body else body.decode(encoding, "replace").strip())


@dataclass(frozen=True)
class Outcome:
    """Each deployed service's instances, and the responses of those that have a URL."""

    instances: dict[str, tuple[ServiceInstance, ...]]
    replies: dict[str, Reply]


def prepare_hosts(intent: Intent, nomad: Nomad, fleet: Fleet, say: Callable[[str], None]) -> None:
    """Install missing packages, and load images that are in no registry, over SSH.

    Raises `PreflightRefused` if Nomad still cannot place an instance.
    """
    if intent.lacks:
        say(f"preparing {', '.join(sorted(intent.lacks))}")
        fleet.each(lambda host: prepare(host, intent.lacks[host.name], say), intent.lacks)
    _await_places(intent.items, nomad, say)


def await_answer(
    intent: Intent,
    asked: tuple[str, ...],
    nomad: Nomad,
    consul: Consul,
    say: Callable[[str], None],
    directory: Path,
) -> Outcome:
    """Wait until all instances serve, then probe the `asked` services as a client would.

    Raises `DeadlinePassed` if a service is not healthy within `HEALTHY_SECONDS`.
    """
    instances = {
        name: await_serving(
            nomad, consul, name, Deadline(HEALTHY_SECONDS), say, settled=True
        ).passing
        for name in (item.service.name for item in intent.items)
    }
    replies = {}
    for item in intent.items:
        name, router = item.service.name, item.service.routed_by
        if name in asked and router is not None:
            say(f"probing {name} through {router}")
            paths = ["/", *(check.path for check in item.service.all_checks if check.path)]
            offered = listeners(consul) if router == HAPROXY else Listeners(None, plain=True)
            tls = None if offered.plain else _tls(consul, offered, instances[router], directory)
            reply = ask(instances[router], name, Deadline(HEALTHY_SECONDS), paths, tls)
            replies[name] = _with_https_url(reply, consul, offered)
            if name == "radosgw":
                url = https_url((*public_hosts(consul), instances[router][0].address)[0], S3_PORT)
                replies[name] = Reply(url, "")
    return Outcome(instances, replies)


def _tls(
    consul: Consul, offered: Listeners, routers: Sequence[ServiceInstance], directory: Path
) -> Tls | None:
    trust = ca_file(consul, directory)
    if trust is None or offered.https_port is None:
        return None
    return Tls(offered.https_port, (*public_hosts(consul), routers[0].address)[0], trust)


def _with_https_url(reply: Reply, consul: Consul, offered: Listeners) -> Reply:
    if offered.https_port is None:
        return reply
    asked = urlsplit(reply.url)
    configured = configured_url(consul)
    host = shared_address(consul) or asked.hostname or ""
    base = configured if configured.startswith("https://") else https_url(host, offered.https_port)
    return replace(
        reply, https_url=base + reply.url.removeprefix(f"{asked.scheme}://{asked.netloc}")
    )


def _await_places(items: tuple[Item, ...], nomad: Nomad, say: Callable[[str], None]) -> None:
    """Wait until Nomad has detected the new programs and can place every instance."""
    if not any(item.plan.unplaced for item in items):
        return
    latest = items

    def planned() -> bool:
        nonlocal latest
        latest = tuple(replace(item, plan=nomad.jobs.plan(item.job)) for item in items)
        return not any(item.plan.unplaced for item in latest)

    say("waiting until Nomad detects the new packages")
    try:
        wait_for(planned, what="a host for each instance", deadline=PLACEABLE_SECONDS, interval=1.0)
    except DeadlinePassed:
        refuse_unplaced(latest)
        raise
