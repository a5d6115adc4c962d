"""Creates, changes and removes load balancers. Octavia takes one change at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from bob.clients.openstack import BALANCER, Json
from bob.errors import Permanent, UsageError
from bob.project_services import features
from bob.project_services.balancers import bodies, certificates
from bob.project_services.balancers.bodies import Settings
from bob.project_services.tenant import Tenant, check_name, ipv4, named
from bob.waiting import wait_for

BALANCERS, STATUS, CERTIFICATE = "loadbalancers", "provisioning_status", "default_tls_container_ref"
FLOATING = "Released with its load balancer by bob lb rm"
CHANGE_SECONDS, POLL_SECONDS = 180.0, 0.5


def add(
    tenant: Tenant, name: str, wanted: Settings, *, private: bool, environment: str = ""
) -> None:
    """Create a load balancer, or add a port to the one of this name.

    With the id of an `environment`'s network, its members are all of the project's VMs.
    """
    check_name(name)
    tenant.require(features.LB)
    known = tenant.own(BALANCERS, name=name)
    to = _all_vms(tenant) if environment else wanted.to
    subnet = known[0]["vip_subnet_id"] if known else _subnet(tenant, to, environment)
    port, listener = wanted.target_port, bodies.listener(wanted)
    pool = bodies.pool(
        listener["name"], wanted.mode, wanted.algorithm, port, follows=bool(environment)
    )
    members = bodies.members(to, port, tenant.vms, tenant.ports, subnet)
    monitor = bodies.monitor(wanted.check, port)
    with ExitStack() as undo:
        if wanted.certificate:
            listener[CERTIFICATE] = certificates.store(tenant, wanted.certificate)
            undo.callback(certificates.release, tenant, listener[CERTIFICATE])
        if known:
            Balancer(tenant, named(known, name, "load balancer")).add_port(
                listener, pool, members, monitor
            )
        else:
            listener["default_pool"] = (
                pool | {"members": members} | ({"healthmonitor": monitor} if monitor else {})
            )
            made = tenant.create(BALANCERS, name=name, vip_subnet_id=subnet, listeners=[listener])
            undo.callback((balancer := Balancer(tenant, made)).remove)
            if not private and (router := tenant.uplink(subnet)):
                tenant.floating_ip(router, FLOATING, port_id=made["vip_port_id"])
            if balancer.settle() == "ERROR":
                cure = "It needs three free addresses in its subnet. See also: bob doctor"
                raise Permanent(f"no host could start {name}, so it was removed", cure=cure)
        undo.pop_all()


def _all_vms(tenant: Tenant, keep: Callable[[str], bool] = lambda _: True) -> str:
    connected = {each["device_id"] for each in tenant.ports}
    return ",".join(
        each["id"] for each in tenant.vms if each["id"] in connected and keep(each["id"])
    )


def _subnet(tenant: Tenant, to: str, network: str) -> str:
    """Choose the VIP's subnet: that of the first VM, of the router, or of a member's address."""
    if network:
        return str(tenant.visible("subnets", network_id=network, ip_version="4")[0]["id"])
    members = bodies.members(to, 1, tenant.vms, tenant.ports, "")
    near = [p for e in members for p in tenant.ports if ipv4(p)["ip_address"] == e["address"]]
    if near := near or tenant.interfaces():
        return str(ipv4(near[0])["subnet_id"])
    for each in tenant.visible("subnets", shared="true", ip_version="4"):
        if any(IPv4Address(member["address"]) in IPv4Network(each["cidr"]) for member in members):
            return str(each["id"])
    raise UsageError("no member is on a network of the cloud", cure="Name a VM: --to NAME")


def follow(tenant: Tenant, keep: Callable[[str], bool]) -> None:
    """Make an environment's VMs, as far as `keep` accepts their ids, the members of its pools."""
    for pool in (each for each in tenant.own("pools") if bodies.ENVIRONMENT in each["tags"]):
        balancer = Balancer(tenant, tenant.get(BALANCERS, pool["loadbalancers"][0]["id"]))
        balancer.set_members(
            pool["id"], balancer.members(_all_vms(tenant, keep), bodies.port_of(pool))
        )


class Balancer:
    """An existing load balancer. Each change returns once the hosts have applied it."""

    def __init__(self, tenant: Tenant, known: Json) -> None:
        self._tenant, self._known, self._id = tenant, known, known["id"]

    @classmethod
    def find(cls, tenant: Tenant, name: str) -> Balancer:
        tenant.require(features.LB)
        return cls(tenant, named(tenant.own(BALANCERS), name, "load balancer"))

    def settle(self) -> str:
        """Wait until no change is pending, and return the provisioning status."""

        def status() -> str:
            found = self._tenant.api.find(BALANCER, f"/{BALANCERS}/{self._id}")
            now = str(found["loadbalancer"][STATUS]) if found else "DELETED"
            return "" if now.startswith("PENDING") else now

        what = f"the load balancer {self._known['name']}"
        return wait_for(
            status,
            what=what,
            deadline=CHANGE_SECONDS,
            interval=POLL_SECONDS,
            cure="See: bob doctor",
        )

    def _do(self, change: Callable[..., Any], /, *words: Any, **fields: Any) -> Any:
        self.settle()
        result = change(*words, **fields)
        self.settle()
        return result

    def confirm(self) -> None:
        """Raise `Permanent` if the hosts have not applied a change."""
        pending: list[Any] = [self._tenant.send(BALANCER, "GET", f"{BALANCERS}/{self._id}/status")]
        for each in pending:
            if isinstance(each, dict) and each.get(STATUS) == "ERROR":
                raise Permanent(
                    "the change is stored, but no host has applied it", cure="bob doctor"
                )
            pending += (
                each.values() if isinstance(each, dict) else each if isinstance(each, list) else ()
            )

    def _listeners(self) -> dict[int, Json]:
        found = self._tenant.own("listeners", load_balancer_id=self._id)
        return {e["protocol_port"]: e for e in found if e["loadbalancers"][0]["id"] == self._id}

    def _listener(self, port: int) -> Json:
        found = self._listeners()
        if (port := port or (min(found) if len(found) == 1 else 0)) not in found:
            ports = ", ".join(map(str, sorted(found))) or "none"
            raise UsageError(
                f"the ports of {self._known['name']} are: {ports}", cure="Choose one: --port"
            )
        return found[port]

    def _routes(self, listener: Json) -> list[Json]:
        return [self._tenant.get("l7policies", each["id"]) for each in listener["l7policies"]]

    def _default_pool(self, listener: Json) -> Json:
        if not listener["default_pool_id"]:
            raise UsageError("this port has no default pool", cure="Use: openstack loadbalancer")
        return self._tenant.get("pools", listener["default_pool_id"])

    def members(self, to: str, port: int) -> list[Json]:
        return bodies.members(
            to, port, self._tenant.vms, self._tenant.ports, self._known["vip_subnet_id"]
        )

    def set_members(self, pool: str, members: Sequence[Json]) -> None:
        """Replace the members. Those that stay keep their weight, role and state."""
        kept = "weight", "backup", "admin_state_up"
        old = {
            (each["address"], each["protocol_port"]): {key: each[key] for key in kept}
            for each in self._tenant.visible(f"pools/{pool}/members")
        }
        new = {(each["address"], each["protocol_port"]): each for each in members}
        if new.keys() != old.keys():
            body = {"members": [each | old.get(key, {}) for key, each in new.items()]}
            self._do(self._tenant.send, BALANCER, "PUT", f"pools/{pool}/members", body)

    def _add_pool(
        self, undo: ExitStack, pool: Json, members: Sequence[Json], monitor: Json | None
    ) -> str:
        tenant = self._tenant
        ident = str(self._do(tenant.create, "pools", loadbalancer_id=self._id, **pool)["id"])
        undo.callback(self._do, tenant.delete, "pools", ident)
        self.set_members(ident, members)
        if monitor:
            self._do(tenant.create, "healthmonitors", pool_id=ident, **monitor)
        return ident

    def add_port(
        self, listener: Json, pool: Json, members: Sequence[Json], monitor: Json | None
    ) -> None:
        if (port := listener["protocol_port"]) in self._listeners():
            raise UsageError(
                f"port {port} of {self._known['name']} is in use", cure="See: bob lb set"
            )
        with ExitStack() as undo:
            ident = self._add_pool(undo, pool, members, monitor)
            self._do(
                self._tenant.create,
                "listeners",
                loadbalancer_id=self._id,
                default_pool_id=ident,
                **listener,
            )
            undo.pop_all()
        self.confirm()

    def change(self, wanted: Settings) -> None:
        """Change the given settings of a port and its default members."""
        tenant, listener = self._tenant, self._listener(wanted.port)
        if wanted.certificate and not listener[CERTIFICATE]:
            raise UsageError(
                "this port does not terminate TLS", cure="Add one that does: bob lb add"
            )
        if wanted.to or wanted.algorithm or wanted.check:
            self._change_pool(self._default_pool(listener), wanted, listener["protocol_port"])
        fields = bodies.limits(wanted)
        with ExitStack() as unused:
            if wanted.certificate:
                fields[CERTIFICATE] = certificates.store(tenant, wanted.certificate)
                for each in (fields, listener):
                    unused.callback(certificates.release, tenant, each[CERTIFICATE])
            if fields:
                self._do(tenant.update, "listeners", listener["id"], **fields)
        self.confirm()

    def _change_pool(self, pool: Json, wanted: Settings, port: int) -> None:
        tenant, port = self._tenant, bodies.port_of(pool) or port
        if wanted.to and bodies.ENVIRONMENT in pool["tags"]:
            raise UsageError("this port follows an environment", cure="Use: bob env scale")
        if wanted.to:
            self.set_members(pool["id"], self.members(wanted.to, port))
        if wanted.algorithm:
            self._do(
                tenant.update, "pools", pool["id"], lb_algorithm=bodies.ALGORITHMS[wanted.algorithm]
            )
        if wanted.check and pool.get("healthmonitor_id"):
            self._do(tenant.delete, "healthmonitors", pool["healthmonitor_id"])
        if wanted.check and (monitor := bodies.monitor(wanted.check, port)):
            self._do(tenant.create, "healthmonitors", pool_id=pool["id"], **monitor)

    def route(self, host: str, path: str, wanted: Settings) -> None:
        """Send the requests for a host or path to other members, or change such a route."""
        tenant, listener, name = self._tenant, self._listener(wanted.port), host + path
        if listener["protocol"] not in ("HTTP", "TERMINATED_HTTPS"):
            raise UsageError(
                "a TCP port sees no hosts or paths", cure="Add it with --protocol http."
            )
        routes = self._routes(listener)
        port = bodies.port_of(self._default_pool(listener)) or listener["protocol_port"]
        if same := [each["redirect_pool_id"] for each in routes if each["name"] == name]:
            self._change_pool(tenant.get("pools", same[0]), wanted, port)
            return
        with ExitStack() as undo:
            pool = bodies.pool(name, "http", wanted.algorithm, port)
            ident = self._add_pool(
                undo, pool, self.members(wanted.to, port), bodies.monitor(wanted.check, port)
            )
            # It stays disabled until it has all its rules, or it would match too much.
            policy = self._do(
                tenant.create,
                "l7policies",
                name=name,
                listener_id=listener["id"],
                action="REDIRECT_TO_POOL",
                redirect_pool_id=ident,
                admin_state_up=False,
                position=1 + sum(bodies.rank(e["name"]) <= bodies.rank(name) for e in routes),
            )["id"]
            undo.callback(self._do, tenant.delete, "l7policies", policy)
            for each in bodies.rules(host, path):
                self._do(tenant.create, f"l7policies/{policy}/rules", **each)
            self._do(tenant.update, "l7policies", policy, admin_state_up=True)
            undo.pop_all()
        self.confirm()

    def unroute(self, port: int, name: str) -> None:
        route = named(self._routes(self._listener(port)), name, "route")
        self._do(self._tenant.delete, "l7policies", route["id"])
        self._drop_pools([route["redirect_pool_id"]])

    def remove_port(self, port: int) -> None:
        listener = self._listener(port)
        pools = [
            listener["default_pool_id"],
            *(e["redirect_pool_id"] for e in self._routes(listener)),
        ]
        self._do(self._tenant.delete, "listeners", listener["id"])
        self._drop_pools(pools)
        certificates.release(self._tenant, listener[CERTIFICATE])

    def _drop_pools(self, idents: Sequence[str | None]) -> None:
        for each in self._tenant.own("pools"):
            if each["id"] in idents and bodies.port_of(each) and not each["listeners"]:
                self._do(self._tenant.delete, "pools", each["id"])

    def remove(self) -> None:
        """Delete it, with the floating IP and the certificates that Bob has created for it."""
        tenant, listeners, port = self._tenant, self._listeners(), self._known["vip_port_id"]
        floating = [each for each in tenant.own("floatingips") if each["port_id"] == port]
        self.settle()
        tenant.delete(BALANCERS, self._id, cascade="true")
        for each in floating:
            if each["description"] == FLOATING:
                tenant.delete("floatingips", each["id"])
        self.settle()
        for each in listeners.values():
            certificates.release(tenant, each[CERTIFICATE])
