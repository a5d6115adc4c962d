"""Collects the inputs of a prediction."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from bob import keys
from bob.alerts.facts import ComputeHa
from bob.alerts.sense import compute_ha
from bob.census import access, hosts
from bob.census.hosts import Hosts
from bob.census.vms import Tracker, Vms
from bob.clients.consul import Consul
from bob.clients.nomad.state import Reservations
from bob.clients.openstack import Client
from bob.clients.openstack.session import SharedToken
from bob.cloud import tokens
from bob.errors import BobError
from bob.incidents.record import Failure, read_all
from bob.monitoring import documents
from bob.project_services.netns.sense import status as namespace_status
from bob.services.nova import NovaReader
from bob.state import cluster_records
from bob.state.operator_context import Context
from bob.state.pause import parse_pause
from bob.state.view import ClusterView
from computeha.fencing import NOT_ASKED, OWN
from sidecars.netns.records import Status


@dataclass(frozen=True)
class Healing:
    """The state and history of the cluster's self-healing.

    `bmcs` are the hosts with a usable BMC, and `on_ceph` those whose VM disks are on Ceph.
    """

    ha: ComputeHa = field(default_factory=ComputeHa)
    bmcs: frozenset[str] = frozenset()
    on_ceph: frozenset[str] = frozenset()
    ha_paused: bool = False
    robot_paused: bool = False
    on_nas: frozenset[str] = frozenset()
    failures: Sequence[Failure] = ()
    rehearsal: Mapping[str, Any] = field(default_factory=dict)
    namespaces: Status = field(default_factory=Status)


@dataclass(frozen=True)
class Facts:
    """The inputs of a prediction. `unknown` is the error if VMs and hosts could not be read."""

    view: ClusterView
    healing: Healing
    vms: Vms = field(default_factory=Vms)
    hosts: Hosts = field(default_factory=Hosts)
    unknown: str = ""
    reserved: Reservations = field(default_factory=lambda: Reservations({}, {}))

    @cached_property
    def busiest(self) -> str:
        """The live host with the most running VMs."""
        counts = Counter(vm.host for vm in self.vms.ordered if vm.state == "running")
        return max(self.view.specs, key=lambda host: (self.view.alive(host), counts[host]))


def read_healing(consul: Consul, now: float) -> Healing:
    """Read the self-healing state from Consul. Raises `BobError`."""
    reported = documents.read(consul, keys.HA_REPORT_KEY).get("hosts", {})
    pause, computing = consul.kv.get(keys.PAUSE_KEY), consul.kv.list(keys.COMPUTE_HOSTS)
    return Healing(
        compute_ha(consul),
        frozenset(host for host, each in reported.items() if each["bmc"] in (OWN, NOT_ASKED)),
        frozenset(e.key.rpartition("/")[2] for e in computing if e.json().get("storage")),
        on_nas=frozenset(e.key.rpartition("/")[2] for e in computing if e.json().get("nas")),
        ha_paused=consul.kv.get(keys.HA_PAUSE_KEY) is not None,
        robot_paused=pause is not None and parse_pause(pause.value).in_force(now),
        failures=list(read_all(consul).values()),
        rehearsal=documents.read(consul, keys.REHEARSAL_KEY),
        namespaces=namespace_status(consul),
    )


@contextmanager
def _stored_token(api: Client, context: Context) -> Iterator[None]:
    """Reuse the token of the last prediction. The client logs in if it is rejected."""
    file = tokens.file_of([context.cluster, dict(api.login)])
    if known := tokens.load(file):
        api.token = SharedToken(known.id, known.document, float("inf"))
    yield
    tokens.store(file, tokens.Token(api.token.id, api.token.document))


def sense(context: Context) -> Facts:
    """Collect the facts from the workstation, without changing the cluster."""
    view = cluster_records.sense({n: context.consul(n) for n in context.networks}, context.nomad())
    known = Facts(view, read_healing(context.consul(), view.now))
    if view.nomad_known:
        known = replace(known, reserved=context.nomad().state.reservations())
    try:
        if not (login := access.login(context.management(), context.nomad(), inside=False)):
            return known
        api = Client(login)
        with _stored_token(api, context):
            nova = NovaReader(login, token=api.token)
            return replace(known, vms=Tracker().read(api), hosts=hosts.read(api, nova))
    except BobError as error:
        return replace(known, unknown=error.message)
