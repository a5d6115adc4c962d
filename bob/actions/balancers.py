"""Actions on a project's load balancers."""

from __future__ import annotations

from dataclasses import fields
from typing import Annotated, Literal

from pydantic import Field

from bob.actions.model import Line, Text
from bob.actions.on_project import OnProject
from bob.errors import UsageError
from bob.project_services.balancers import bodies, certificates, changes
from bob.project_services.balancers.changes import Balancer
from bob.project_services.tenant import Tenant, check_name

Port = Annotated[int, Field(ge=1, le=65535)]
Members = Annotated[str, Field(max_length=8192, title="Members", examples=["web1, web2:8080"])]
Algorithm = Literal["", "round-robin", "least-connections", "source"]
Pem = Annotated[str, Field(max_length=certificates.LARGEST)]


class OnMembers(OnProject):
    name: Line
    port: Port | None = None
    to: Members = ""
    algorithm: Algorithm = Field("", title="Algorithm")
    check: Text = Field("", title="Health check", examples=["tcp, none, or a path"])

    def settings(self) -> bodies.Settings:
        given = self.model_dump(exclude_none=True)
        chain, key = given.pop("certificate", ""), given.get("key", "")
        given["certificate"] = certificates.bundle(chain, key) if chain or key else b""
        return bodies.Settings(
            **{e.name: given[e.name] for e in fields(bodies.Settings) if e.name in given}
        )

    def check_input(self) -> None:
        bodies.targets(self.to)
        bodies.monitor(self.check, 0)
        bodies.listener(self.settings())


class Change(OnMembers):
    label, words = "Change the load balancer", "lb set"

    max_connections: Annotated[int, Field(ge=0, le=10**6)] | None = Field(
        None, title="Connection limit"
    )
    source: Text = Field("", title="From networks", examples=["any"])
    certificate: Pem = Field("", title="Certificate with its chain, to terminate TLS", repr=False)
    key: Pem = Field("", title="Its private key", repr=False)

    def run(self, tenant: Tenant) -> None:
        Balancer.find(tenant, self.name).change(self.settings())


class Add(Change):
    label, words, spends = "Add a load balancer", "lb add", True

    name: Line = Field(title="Name", examples=["web"])
    port: Port = Field(title="Port", examples=["443"])
    member_port: Port | None = Field(None, title="Port of the members")
    protocol: Literal["", "tcp", "http", "https"] = Field("", title="Protocol")
    private: bool = Field(False, title="Without an outside address")

    def check_input(self) -> None:
        check_name(self.name)
        super().check_input()

    def run(self, tenant: Tenant, environment: str = "") -> None:
        changes.add(
            tenant, self.name, self.settings(), private=self.private, environment=environment
        )


class Route(OnMembers):
    label, words = "Add a route", "lb route"

    domain: Text = Field("", title="Host name", examples=["shop.example.org"])
    path: Text = Field("", title="Path", examples=["/api/"])

    def check_input(self) -> None:
        super().check_input()
        bodies.rules(self.domain, self.path)
        if not bodies.targets(self.to):
            raise UsageError("a route needs members", cure="Name them: --to web1,web2")

    def run(self, tenant: Tenant) -> None:
        Balancer.find(tenant, self.name).route(self.domain, self.path, self.settings())


class Unroute(OnProject):
    label, words, destructive = "Remove the route", "lb unroute", True
    positional = ("name", "route")

    name: Line
    route: Line
    port: Port | None = None

    def run(self, tenant: Tenant) -> None:
        Balancer.find(tenant, self.name).unroute(self.port or 0, self.route)


class Remove(OnProject):
    label, words, destructive = "Remove the load balancer", "lb rm", True

    name: Line
    port: Port | None = None

    def title(self) -> str:
        return super().title().replace("Remove", f"Remove port {self.port} of", bool(self.port))

    def run(self, tenant: Tenant) -> None:
        if self.port:
            Balancer.find(tenant, self.name).remove_port(self.port)
        else:
            Balancer.find(tenant, self.name).remove()
