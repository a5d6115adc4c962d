"""Actions on a project's firewall, VPN and network quotas."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Literal

from pydantic import Field, SecretStr

from bob.actions.model import Line, Outcome, Plan, Scene, Text
from bob.actions.on_project import InProject, OnProject
from bob.actions.own_account import in_person, owner
from bob.actions.users import Role
from bob.clients.openstack import Json
from bob.identity.roles import MANAGERS, OPERATORS
from bob.project_services import firewalls, quotas
from bob.project_services.firewalls import Firewall
from bob.project_services.tenant import Tenant, check_name
from bob.project_services.vpn import devices, sites

Verdict = Annotated[Literal["allow", "deny", "reject"], Field(title="Action")]
Router = Annotated[Line, Field(title="Router, if there are several")]
Limit = Annotated[int, Field(ge=-1, le=10**6)]


class AddRule(OnProject):
    label, words = "Add a firewall rule", "firewall add"
    positional = ("verdict", "ports")

    verdict: Verdict = "allow"
    ports: Text = Field(title="Ports", examples=["443, 53/udp, ping; or any"])
    source: Text = Field("", title="From", examples=["any"])
    destination: Text = Field("", title="To", examples=["any"])
    out: bool = Field(False, title="For outgoing connections")
    first: bool = Field(False, title="Before the other rules")
    router: Router = ""

    def _rules(self) -> list[Json]:
        return firewalls.parse(self.verdict, self.ports, self.source, self.destination)

    def check_input(self) -> None:
        self._rules()

    def run(self, tenant: Tenant) -> None:
        Firewall(tenant, self.router).add(
            "out" if self.out else "in", self._rules(), first=self.first
        )


class SetDefault(OnProject):
    label, words, positional = "Set the firewall's default", "firewall default", ("verdict",)
    warning = "It applies to every connection that no rule matches, SSH included."

    verdict: Verdict = "deny"
    out: bool = Field(False, title="For outgoing connections")
    router: Router = ""

    def run(self, tenant: Tenant) -> None:
        Firewall(tenant, self.router).set_default("out" if self.out else "in", self.verdict)


class RemoveRule(OnProject):
    label, words, destructive = "Remove the firewall rule", "firewall rm", True
    positional = ("rule",)

    rule: Line
    router: Line = ""

    def run(self, tenant: Tenant) -> None:
        Firewall(tenant, self.router).remove(self.rule)


class Clear(OnProject):
    label, words, destructive, positional = "Remove the firewall", "firewall clear", True, ()
    warning = "Only the VMs' own rules remain."

    router: Router = ""

    def run(self, tenant: Tenant) -> None:
        Firewall(tenant, self.router).clear()


class Connect(OnProject):
    label, words = "Connect a site", "vpn connect"

    name: Line = Field(title="Name", examples=["office"])
    peer: Text = Field(title="Its gateway", examples=["203.0.113.7"])
    subnets: Text = Field(title="Its subnets", examples=["192.168.1.0/24"])
    secret: SecretStr = Field(title="Pre-shared key", max_length=sites.LONGEST_KEY)
    peer_id: Line = Field("", title="Its IKE identity", examples=["its address"])
    router: Router = ""

    def check_input(self) -> None:
        check_name(self.name)
        sites.parse(self.peer, self.subnets, self.secret.get_secret_value())

    def run(self, tenant: Tenant) -> None:
        key = self.secret.get_secret_value()
        sites.connect(tenant, self.name, self.peer, self.subnets, key, self.peer_id, self.router)


class Disconnect(OnProject):
    label, words, destructive = "Disconnect the site", "vpn disconnect", True

    name: Line

    def run(self, tenant: Tenant) -> None:
        sites.disconnect(tenant, self.name)


class SetQuota(OnProject):
    label, words, positional = "Set the network quota", "network quota", ()
    roles = (Role.ADMIN,)

    balancers: Limit | None = Field(None, title="Load balancers")
    rules: Limit | None = Field(None, title="Firewall rules")
    tunnels: Limit | None = Field(None, title="IPsec tunnels")

    def run(self, tenant: Tenant) -> None:
        quotas.change(tenant, self.model_dump(exclude={"project"}, exclude_none=True))


class AddDevice(InProject):
    label, words, spends = "Add a device", "vpn config", True

    name: Line = Field(title="Name", examples=["laptop"])
    router: Router = ""
    user: Line = Field("", description="For a cloud admin: whose device it is.")

    def check_input(self) -> None:
        check_name(self.name)

    def plan(self, scene: Scene) -> Plan:
        """Plan it without the worker, whose output is stored."""
        plan, api = super().plan(scene), scene.api()
        user = owner(api, in_person(scene.user), self.user).id

        def add() -> Outcome:
            text = devices.add(Tenant(api, plan.project), user, self.name, self.router)
            return Outcome(secrets={devices.file_name(self.name): text})

        return replace(plan, first=add)


class RevokeDevice(InProject):
    label, words, destructive = "Revoke the device", "vpn revoke", True
    roles = OPERATORS

    name: Line

    def plan(self, scene: Scene) -> Plan:
        plan, user = super().plan(scene), "" if scene.user.has(MANAGERS) else scene.user.id
        return replace(
            plan,
            first=lambda: devices.revoke(Tenant(scene.api(), plan.project), user, self.name),
        )
