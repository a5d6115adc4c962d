"""Keeps one cluster as its `Spec` says. No step waits, and a decision is stored before it acts."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

from bob import logs
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.openstack import IMAGE, Client
from bob.errors import BobError, LockLost, UsageError
from bob.keys import K8S_CLUSTERS, K8S_STATES
from bob.project_services.k8s import access, fitting, jobs, members, pki, records, workers
from bob.project_services.k8s.machines import Machines
from bob.project_services.k8s.records import Cluster, Spec, State
from bob.project_services.netns.decide import Host
from bob.project_services.netns.sense import Lasting
from bob.project_services.tenant import Tenant
from bob.provision.certificates import LEAF_LIFE
from bob.state.cluster_records import ClusterRecords, saturated_hosts
from sidecars.k8s.balancers import API, Balancers, Wanted
from sidecars.k8s.records import API_PORT, DEAD, DELETING, Orders, Worker, job_of
from sidecars.netns.records import ERASURES, GROUPS, KUBERNETES, Group, Placement, Status, digest

BUSY_SECONDS, RETRY_SECONDS, AUDIT_SECONDS, LOGIN_SECONDS = 3.0, 10.0, 120.0, 600.0
FAILED_SECONDS, JOIN_SECONDS, ERROR_SECONDS = 300.0, 1200.0, 60.0


@dataclass(frozen=True)
class Clients:
    """`store` and `connect` write only while this agent leads. `connect` takes a login, or {}."""

    consul: Consul
    store: ClusterRecords
    nomad: Callable[[], Nomad]
    connect: Callable[[Mapping[str, str]], Client]


@dataclass(frozen=True)
class Facts:
    """What all clusters share. `acted` changes whenever a role may have."""

    hosts: Mapping[str, Host]
    status: Status
    load: Mapping[str, int]
    fenced: Mapping[str, bool]
    paused: bool
    acted: int


class Keeper:
    """The robot's work on one cluster, during one term."""

    def __init__(self, clients: Clients, spec: Spec) -> None:
        self._clients, self._spec = clients, spec
        self._api: Client | None = None
        self._due: dict[str, tuple[object, float]] = {}
        self._outside, self._not_ready = Lasting[int](FAILED_SECONDS), Lasting[int](FAILED_SECONDS)
        self._not_joined, self._broken = Lasting[int](JOIN_SECONDS), Lasting[int](ERROR_SECONDS)

    @property
    def cluster(self) -> Cluster:
        return Cluster.of(self._spec, self._state, self._facts.status)

    def step(self, spec: Spec, facts: Facts) -> None:
        """Reconcile once. Raises `BobError` only if Consul fails."""
        self._spec, self._facts, self._state = (
            spec,
            facts,
            records.state(self._clients.consul, spec.id),
        )
        self._published: Group | None = None
        if spec.removing:
            self._run("removal", self._remove, spec.removing)
            return
        self._save(secrets=self._state.secrets or pki.new_secrets(spec.id))
        if spec.snapshot != self._state.snapshot:
            self._store(_emptied(self._state, spec.snapshot))
        self._plan_members()
        self._publish()
        self._run("login", self._log_in, self.cluster.leader.inside.get("revoked", False))
        self._run("admins", self._list_admins, (spec.users, facts.acted))
        if addresses := [each.address for each in self._state.members]:
            self._run("load balancer", self._balance, addresses)
        self._restart_members()
        self._publish()
        self._run("jobs", self._run_jobs, (self._state.members, members.erasable(self.cluster)))
        if self._state.public and self._state.founded:
            self._run("restore", self._discard_snapshot, spec.snapshot)
            ready = [*map(self.cluster.is_ready, self._state.members)]
            self._run(
                "workers", self._keep_workers, (spec, facts.fenced, self.cluster.nodes, ready)
            )
            self._publish()
            self._run(records.ROUTER, self._check_router, self._state.public)

    def _run(self, part: str, work: Callable[[], float], inputs: object) -> None:
        """Do work when its inputs change, or after the seconds that it has last returned."""
        before, due = self._due.get(part, (None, 0.0))
        if inputs == before and time.monotonic() < due:
            return
        fault = ""
        try:
            seconds = work()
        except LockLost:
            raise
        except BobError as error:
            if part not in self._state.faults:
                logs.get().warning("kubernetes", cluster=self._spec.id, part=part, error=str(error))
            # Members see the fault, and other errors may name internal addresses.
            is_refusal, seconds = isinstance(error, UsageError), RETRY_SECONDS
            fault = error.message[:300] if is_refusal else "a service of the cloud fails"
            self._api = self._api if is_refusal else None
        self._due[part] = inputs, time.monotonic() + seconds
        self._save(faults={k: e for k, e in (self._state.faults | {part: fault}).items() if e})

    def _store(self, state: State) -> None:
        if state != self._state:
            self._clients.store.put(K8S_STATES + self._spec.id, state.dump())
            self._state = state

    def _save(self, **changes: Any) -> None:
        self._store(replace(self._state, **changes))

    @property
    def _tenant(self) -> Tenant:
        connect, project = self._clients.connect, self._spec.project
        self._api = self._api or connect(access.in_project(connect({}), project))
        return Tenant(self._api, project)

    def _plan_members(self) -> None:
        cluster, facts, state = self.cluster, self._facts, self._state
        judged = state.members if cluster.leader.peers else state.members[: not state.founded]
        outside = (e.number for e in judged if e.revision and not cluster.report(e).voter)
        failed = self._outside(() if facts.paused else outside, time.monotonic())
        ports = facts.status.placements.get(self._spec.group, Placement("")).replicas
        self._store(members.plan(cluster, facts.hosts, ports, facts.load, failed))
        for number in self._state.retired.keys() - state.retired.keys():
            logs.get().info("kubernetes", cluster=self._spec.id, retired_member=number)

    def _restart_members(self) -> None:
        spec, state, now = self._spec, self._state, time.time()
        if not (state.public and state.login):
            return
        made_of = digest([spec.release.image, jobs.version(), state.address, state.public])
        for old in members.to_restart(self.cluster, self._facts.hosts, made_of, now):
            own, expires = pki.of_member(spec, state, old), now + LEAF_LIFE.total_seconds()
            new = replace(
                old,
                image=spec.release.image,
                made_of=made_of,
                revision=digest(own),
                expires=expires,
                certificates=own,
            )
            self._save(members=[new if each == old else each for each in self._state.members])

    def _publish(self) -> None:
        spec, config = self._spec, asdict(orders(self.cluster))
        place = spec.project, spec.network.subnet, "", ""
        group = Group(
            KUBERNETES, f"Kubernetes cluster {spec.name}", *place, config, pinned=self._state.hosts
        )
        if group != self._published:
            self._clients.store.put(GROUPS + spec.group, group.dump())
            self._published = group

    def _balance(self) -> float:
        spec, addresses = self._spec, [each.address for each in self._state.members]
        place = spec.network.subnet, spec.network.external, {API_PORT: API_PORT}, addresses
        wanted = Wanted(API, f"k8s-{spec.name}", *place, address=self._state.address)
        if (made := Balancers(self._tenant.send, spec.project, spec.id).ensure(wanted)).public:
            self._save(address=made.address, public=made.public)
        return AUDIT_SECONDS if made.settled else BUSY_SECONDS

    def _check_router(self) -> float:
        fitting.check_router(self._tenant, self._state.public)
        return AUDIT_SECONDS

    def _log_in(self) -> float:
        self._save(login=access.controller_login(self._tenant.api, self._spec))
        return LOGIN_SECONDS

    def _list_admins(self) -> float:
        self._save(admins=access.admins(self._tenant.api, self._spec, self._state.admins))
        return AUDIT_SECONDS

    def _discard_snapshot(self) -> float:
        if self._spec.snapshot:
            self._tenant.api.delete(IMAGE, f"/images/{self._spec.snapshot}")
        return float("inf")

    def _run_jobs(self) -> float:
        spec, state = self._spec, self._state
        # All former members, since `bob restore` brings back the jobs of its backup.
        former = {*range(1, state.last_member + 1)} - {each.number for each in state.members}
        jobs.sync(self._clients.nomad(), spec.id, state.members, sorted(former))
        if surplus := state.retired if spec.removing else members.erasable(self.cluster):
            for number, host in surplus.items():
                if host in self._facts.hosts:
                    self._clients.store.put(f"{ERASURES}{host}/{job_of(spec.id, int(number))}", "1")
            self._save(retired={})
        return (
            AUDIT_SECONDS if all(map(self.cluster.is_ready, state.members)) else 3 * RETRY_SECONDS
        )

    def _keep_workers(self) -> float:
        machines = Machines(self._tenant, self._clients.consul, self._spec)
        alive = [name for name, each in self._facts.hosts.items() if each.reports]
        vms, before = machines.look(self._state.workers, alive), self._state.workers
        silent = self._facts.hosts.keys() - {*alive, *self._facts.fenced}
        self._store(workers.plan(self.cluster, vms, self._failed(vms), silent))
        if self._state.workers != before and not self._spec.removing:
            self._publish()  # Kubernetes learns of a dead worker before Nova does
        for each in self._state.workers:
            if each.number in vms:
                self._act(machines, each, vms[each.number])
        try:
            self._create(machines, vms)
        finally:  # a failure of either must not delay the other
            self._release(machines, vms)
        if faults := [vm.fault for vm in vms.values() if vm.status == "ERROR" and vm.fault]:
            raise UsageError(faults[0])
        now, cluster = self._state.workers, self.cluster
        if now != before or any(e.stage in (DELETING, DEAD) or not e.host for e in now):
            return BUSY_SECONDS
        if any(each.host not in alive for each in now):
            return RETRY_SECONDS
        return AUDIT_SECONDS if all(cluster.node(e).get("ready") for e in now) else ERROR_SECONDS

    def _create(self, machines: Machines, vms: Mapping[int, workers.Vm]) -> None:
        # Nova keeps VMs apart only if it has placed the previous one.
        if all(vm.host or vm.status != "BUILD" for vm in vms.values()):
            for each in [e for e in self._state.workers if not (e.server or e.stage)][:1]:
                port, address = machines.port(each)
                new = self._change(
                    replace(each, address=address, token=each.token or pki.new_token())
                )
                server = machines.create(new, port, jobs.user_data(self._spec, self._state, new))
                self._change(replace(new, server=server))

    def _release(self, machines: Machines, vms: Mapping[int, workers.Vm]) -> None:
        for each in (e for e in self._state.workers if e.stage == DEAD and e.number not in vms):
            machines.release(each)
            self._save(workers=[e for e in self._state.workers if e != each])
            logs.get().info("kubernetes", cluster=self._spec.id, removed_worker=each.name)

    def _failed(self, vms: Mapping[int, workers.Vm]) -> set[int]:
        cluster, now = self.cluster, time.monotonic()
        judged = () if cluster.nodes is None or self._facts.paused else self._state.workers
        down = [e for e in judged if e.number in vms and not cluster.node(e).get("ready")]
        # On a saturated host a worker may only be slow, so it gets as long as a new one.
        busy = saturated_hosts(self._clients.consul) if down else {}
        return (
            self._not_ready(
                (e.number for e in down if workers.has_joined(e) and not busy.get(e.host)), now
            )
            | self._not_joined((each.number for each in down), now)
            | self._broken((e.number for e in down if vms[e.number].status == "ERROR"), now)
        )

    def _change(self, worker: Worker) -> Worker:
        self._save(
            workers=[worker if e.number == worker.number else e for e in self._state.workers]
        )
        return worker

    def _act(self, machines: Machines, worker: Worker, vm: workers.Vm) -> None:
        if worker.stage in (DELETING, DEAD):
            if vm.fenced or (vm.reachable and vm.task != "deleting"):
                machines.delete(vm)
        elif vm.status == "SHUTOFF" and vm.reachable and not (vm.task or self._facts.paused):
            machines.start(vm)

    def _remove(self) -> float:
        """Stop the controller first, so that it creates nothing more."""
        spec, store = self._spec, self._clients.store
        self._store(members.retire(self._state, self._state.members))
        self._run_jobs()
        store.put(GROUPS + spec.group, None)
        access.remove_user((tenant := self._tenant).api, spec)
        is_clean = Balancers(tenant.send, spec.project, spec.id).prune(())
        self._keep_workers()
        machines = Machines(tenant, self._clients.consul, spec)
        if self._state.workers or not is_clean or spec.group in self._facts.status.placements:
            return BUSY_SECONDS
        if spec.removing == records.KEEP or machines.delete_volumes():
            machines.remove()
            self._discard_snapshot()
            store.put(K8S_STATES + spec.id, None)
            store.put(K8S_CLUSTERS + spec.id, None)
            self._state = State()
        return BUSY_SECONDS


def _emptied(state: State, snapshot: str) -> State:
    """Start over from a snapshot, with new replicas and workers."""
    gone = [*map(workers.leaving, state.workers)]
    state = members.retire(state, state.members)
    return replace(state, founded=False, snapshot=snapshot, workers=gone, disk="")


def orders(cluster: Cluster) -> Orders:
    """Derive the replicas' orders. Pure."""
    spec, state = cluster.spec, cluster.state
    return Orders(
        id=spec.id,
        name=spec.name,
        address=state.address,
        pods=spec.pods,
        services=spec.services,
        network=spec.network,
        secrets=state.secrets,
        members=state.members,
        seed=members.seed(state),
        snapshot=state.snapshot,
        peers=cluster.leader.peers,
        change=members.change(cluster),
        workers=[each for each in state.workers if each.stage != DEAD],
        last=state.last_worker,
        admins=state.admins,
        login=state.login,
    )
