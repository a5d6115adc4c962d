"""What `service.yaml` says of a service; `parameter` has the settings that it takes.

The name of a service is the name of its folder.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import (
    AliasChoices,
    Discriminator,
    Field,
    Tag,
    computed_field,
    field_validator,
    model_validator,
)

from bob.services.catalogue.parameter import ItemName, Name, Parameter, Part
from bob.services.catalogue.security import Access, Certificate, PortRange

Positive = Annotated[int, Field(strict=True, ge=1)]
Size = Annotated[int, Field(ge=1)]


WITHOUT_STORAGE = "without_storage"
FORMER_EXPOSE = "door"  # a second name of the key `expose`


class CountRule(Part):
    """`per_node`: so many on each node. `by_size`: from so many nodes on, so many in all."""

    per_node: Positive | None = None
    by_size: Mapping[Size, Positive] = {}

    @field_validator("by_size")
    @classmethod
    def _begins_with_one_node(cls, steps: Mapping[int, int]) -> Mapping[int, int]:
        if steps and min(steps) != 1:
            raise ValueError(f"starts at {min(steps)} nodes; add the count for 1 node")
        counts = [steps[size] for size in sorted(steps)]
        if counts != sorted(counts):
            raise ValueError("more nodes get fewer instances")
        return steps

    @model_validator(mode="after")
    def _is_one_rule(self) -> CountRule:
        if (self.per_node is None) == (not self.by_size):
            raise ValueError("set either per_node or by_size")
        if self.per_node not in (None, 1):
            raise ValueError("per_node must be 1: each instance has its own node")
        return self

    def count(self, nodes: int) -> int:
        """Instances in a cluster of so many nodes."""
        if self.per_node is not None:
            return self.per_node * nodes
        return max(count for size, count in self.by_size.items() if size <= max(nodes, 1))

    def __str__(self) -> str:
        if self.per_node is not None:
            return "one on each node"
        steps = (f"{count} from {size} nodes" for size, count in sorted(self.by_size.items()))
        return ", ".join(steps)


def _form(given: Any) -> str:
    return "<rule>" if isinstance(given, (dict, CountRule)) else "<number>"


Count = Annotated[
    Annotated[Positive, Tag("<number>")] | Annotated[CountRule, Tag("<rule>")],
    Discriminator(_form),
]


def instances(rule: int | CountRule, nodes: int) -> int:
    """Instances that a rule asks for in a cluster of so many nodes."""
    return rule if isinstance(rule, int) else rule.count(nodes)


class Expose(Part):
    """A port of a service's own at a router: for HTTP besides its path, else the only way."""

    by: Name
    """The router; one of `depends`."""
    port: Annotated[int, Field(strict=True, ge=1, le=65535)]
    mode: Literal["http", "tcp"] = "http"
    """`tcp`: anything that is not HTTP, like a database."""
    check: Annotated[str, Field(pattern="^/[A-Za-z0-9._~/?&=%:,;+@!-]*$")] | None = None
    """HTTP: the router itself asks for this path, besides looking whether the port is open."""

    @model_validator(mode="after")
    def _check_is_http(self) -> Expose:
        if self.check is not None and self.mode != "http":
            raise ValueError("a check path needs mode http")
        return self


def refuse_wrong_expose(expose: Expose, routed_by: str | None, depends: tuple[str, ...]) -> None:
    """Raise `ValueError` when it contradicts what else is said of the ways to a service."""
    if expose.by not in depends:
        raise ValueError(f"expose.by {expose.by!r} must be in depends")
    if expose.mode == "tcp" and routed_by is not None:
        raise ValueError("routed_by works only for HTTP")
    if expose.mode == "http" and routed_by != expose.by:
        raise ValueError(f"expose for HTTP needs routed_by: {expose.by}")


def tags_for(routed_by: str | None, expose: Expose | None) -> tuple[str, ...]:
    """The tags of the service in Consul: jobs/README.md says what each means."""
    if expose is None:
        return (f"routed-by-{routed_by}",) if routed_by else ()
    said = {
        "port": str(expose.port),
        "mode": "tcp" if expose.mode == "tcp" else "",
        "check": expose.check,
    }
    more = (f"{expose.by}-{word}={value}" for word, value in said.items() if value)
    return (f"routed-by-{expose.by}", *more)


Port = Literal["dynamic"] | Annotated[int, Field(strict=True, ge=1, le=65535)]
Label = Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,62}$")]
FileName = Annotated[str, Field(pattern=r"^[a-z0-9][A-Za-z0-9_.-]{0,62}$")]
Seconds = Annotated[float, Field(gt=0, le=3600)]


class Package(Part):
    """A Debian package that a host needs before it can run the service."""

    program: str
    """The program or absolute path that the service uses; a host that has it needs no package."""
    name: str
    """The package to install on a host without the program."""
    disable: str | None = None
    """A systemd unit that the package starts, and that would be in the way of the service."""
    mask: str | None = None
    """A unit of the package that must never start, not even during the installation."""


class Check(Part):
    """How Consul finds out whether an instance serves.

    With `path`: healthy is what answers a GET of it with 2xx. With `command`: the command, run in
    the task, ends with 0. Otherwise: the port takes connections.
    """

    port: str | None = None
    path: Annotated[str, Field(pattern="^/")] | None = None
    command: tuple[str, ...] = ()
    task: Name | None = None
    """The task that the command runs in; without it the one called like the service."""
    interval: Seconds = 1
    timeout: Seconds = 1
    restart_after: Annotated[float, Field(ge=0, le=86400)] = 0
    """An instance that fails it for so many seconds hangs, and is restarted; 0: never. Not for a
    check that also fails while data is read or copied, or because another service is down."""

    @property
    def kind(self) -> Literal["http", "script", "tcp"]:
        """Nomad's word for it."""
        return "http" if self.path else "script" if self.command else "tcp"

    @model_validator(mode="after")
    def _is_one_kind(self) -> Check:
        if self.command and self.path:
            raise ValueError("set a path or a command, not both")
        if not self.command and self.port is None:
            raise ValueError("needs a port")
        return self


class Update(Part):
    """How a new version replaces the instances of the old one."""

    order: Literal["rolling", "canary"] = "rolling"
    """`canary`: one new instance beside the old ones first, which then has to be healthy."""
    parallel: Positive = 1
    """How many are replaced at a time."""
    healthy_after: Seconds = 1
    """So long the checks of a new instance have to pass before the next is replaced."""
    deadline: Seconds = 60
    """An instance that is not healthy by then has failed."""
    revert: bool = True
    """When a new instance fails, the version before comes back by itself."""


class Upgrade(Part):
    """Shell commands for `bob upgrade cloud`. They run in a copy of the task `prepare`, as the user
    that is called like the service."""

    migrate: tuple[str, ...] = ()
    """Schema migrations, while the service is stopped."""
    online: tuple[str, ...] = ()
    """Data migrations that are safe while it runs."""
    check: str = ""
    """Exits 0 if the service can be upgraded, 1 with warnings."""
    reload: tuple[str, ...] = ()
    """Not commands, but tasks that get SIGHUP once the hosts run the new release."""


class Service(Part):
    """A service of the catalogue."""

    name: Name
    title: str
    driver: Literal["docker", "exec", "raw_exec", "qemu"]
    count: Count
    """Instances, each on a host of its own, unless the operator scales the service."""
    minimum: Positive = 1
    """Fewer instances than this do not work together."""
    maximum: Positive | None = None
    """More instances than this do not work together, as when each would have data of its own."""
    maximum_pinned: Positive | None = None
    """The same, but only while its data is on its nodes: see `stays`."""
    depends: tuple[Name, ...] = ()
    """Services that are deployed first."""
    routed_by: Name | None = None
    """The service that leads HTTP requests for `/<name>/` here; one of `depends`."""
    expose: Annotated[
        Expose | None, Field(validation_alias=AliasChoices("expose", FORMER_EXPOSE))
    ] = None
    """A port of its own at the router; the only way to what is not HTTP."""
    stays: bool | Literal["without_storage"] = False
    """Its data is on the nodes where it was first deployed, so it runs nowhere else. Some services
    keep their data in the storage of the cluster instead, when there is one before them."""
    needs_storage: bool = False
    """Its data is in the storage of the cluster, which has to be there first."""
    majority: bool = False
    """It stops when fewer than most of its instances run."""
    colocation: tuple[Name, ...] = ()
    """It runs only on nodes that run each of these; they are among `depends`."""
    affinity: tuple[Name, ...] = ()
    """It rather runs on nodes that run these."""
    anti_affinity: tuple[Name, ...] = ()
    """It rather runs on nodes that do not run these."""
    packages: tuple[Package, ...] = ()
    image: Name | None = None
    """Name of the image that is made from the folder `image`; its tag comes from its content."""
    pull: Name | None = None
    """Name of the image that hosts pull from the registry."""
    pull_needs: tuple[str, ...] = ()
    """Debian packages that this image must have, though an instance would start without them."""
    ports: Mapping[Label, Port] = {}
    """Ports by label (part of names in the task's environment): a number, or `dynamic` for one that
    Nomad chooses."""
    access: Mapping[Label, Access] | None = None
    """Who reaches each port; those that are not named are `cluster`. None: all are `public`."""
    port_ranges: tuple[PortRange, ...] = ()
    https: tuple[Label, ...] = ()
    """The ports that speak HTTPS, with the certificate `server`."""
    certificates: Mapping[ItemName, Certificate] = {}
    check: Check | None = None
    checks: tuple[Check, ...] = ()
    """More than one check; each has to pass."""
    update: Update = Update()
    upgrade: Upgrade | None = None
    logs: Literal["nomad", "journal"] = "nomad"
    """`journal`: its Docker and raw_exec tasks log to the host's journal, not to Nomad's files."""
    config_update: Literal["auto", "pinned"] = "auto"
    """`auto`: a new configuration is rolled out. `pinned`: at the next restart or deployment."""
    parameters: Mapping[ItemName, Parameter] = {}
    templates: tuple[FileName, ...] = ()
    """Configuration files in the folder `templates` that an operator may replace."""
    consul_rules: str = ""
    """Rights in Consul (HCL) beyond reading, for a token in the secret `consul_token`."""

    @computed_field  # type: ignore[prop-decorator]
    @property
    def door(self) -> Expose | None:
        """`expose` by the name that job templates of operators and readers of JSON may know."""
        return self.expose

    @property
    def all_checks(self) -> tuple[Check, ...]:
        """Every check."""
        return ((self.check,) if self.check else ()) + self.checks

    def with_defaults(self, defaults: Mapping[str, int]) -> Service:
        """The service with other defaults for some parameters."""
        parameters = {
            name: each.model_copy(update={"default": defaults[name]}) if name in defaults else each
            for name, each in self.parameters.items()
        }
        return self.model_copy(update={"parameters": parameters})

    def least(self, count: int) -> int:
        """Of `count` instances so many have to run, or it stops until they do. 0: what is lost
        starts elsewhere."""
        if not self.stays:
            return 0
        return count // 2 + 1 if self.majority else 1

    @property
    def tags(self) -> tuple[str, ...]:
        """How routers find it in the catalog of Consul."""
        encrypted = self.routed_by and next(iter(self.ports)) in self.https
        return tags_for(self.routed_by, self.expose) + (f"{self.routed_by}-tls",) * bool(encrypted)

    def access_to(self, label: str) -> Access:
        """Who reaches a port."""
        return "public" if self.access is None else self.access.get(label, "cluster")

    @property
    def closed_ports(self) -> tuple[str, ...]:
        """The labels of the ports that only the cluster reaches."""
        return tuple(label for label in self.ports if self.access_to(label) == "cluster")

    @property
    def peer_tls(self) -> bool:
        """Whether its instances authenticate each other."""
        return any(certificate.peers for certificate in self.certificates.values())

    @property
    def routes(self) -> tuple[str, ...]:
        """What a router has to know while no instance runs, so that it does not forget the service:
        `tags`, and whether a host's own address belongs to an instance at the port of `expose`."""
        if self.expose and self.expose.port in self.ports.values():
            return (*self.tags, f"{self.expose.by}-port-of-instances")
        return self.tags

    @property
    def secrets(self) -> Mapping[str, Parameter]:
        """The secret parameters."""
        return {name: found for name, found in self.parameters.items() if found.secret}

    @property
    def settings(self) -> Mapping[str, Parameter]:
        """The parameters that are not secret."""
        return {name: found for name, found in self.parameters.items() if not found.secret}

    @model_validator(mode="after")
    def _parts_fit(self) -> Service:
        for check in self.all_checks:
            if check.port is not None and check.port not in self.ports:
                raise ValueError(f"check.port {check.port!r} is not one of the ports")
        if self.ports and not self.all_checks:
            raise ValueError("has ports but no health check: add a check")
        if self.routed_by is not None and self.routed_by not in self.depends:
            raise ValueError(f"routed_by {self.routed_by!r} must be in depends")
        if (self.routed_by or self.expose) and not self.ports:
            raise ValueError("routed_by and expose need a port")
        if self.expose is not None:
            refuse_wrong_expose(self.expose, self.routed_by, self.depends)
        if isinstance(self.count, int) and self.minimum > self.count:
            raise ValueError(f"minimum {self.minimum} is above count {self.count}")
        if [self.image, self.pull].count(None) != (1 if self.driver == "docker" else 2):
            raise ValueError(
                "the docker driver needs image or pull, and other drivers take neither"
            )
        self._refuse_contradictions()
        self._refuse_wrong_security()
        return self

    def _refuse_wrong_security(self) -> None:
        for key, labels in (("access", self.access or ()), ("https", self.https)):
            if unknown := sorted(set(labels) - set(self.ports)):
                raise ValueError(f"{key}: {', '.join(unknown)} is not one of the ports")
        for label, access in (self.access or {}).items():
            if access == "clients" and self.ports[label] == "dynamic":
                raise ValueError(f"access: {label} is for clients, so it needs a fixed port")
        if self.https and "server" not in self.certificates:
            raise ValueError("https needs a certificate: add `certificates: {server: {}}`")

    def _refuse_contradictions(self) -> None:
        if self.maximum is not None and instances(self.count, sys.maxsize) > self.maximum:
            raise ValueError(f"maximum {self.maximum} is below count {self.count}")
        if missing := sorted(set(self.colocation) - set(self.depends)):
            raise ValueError(f"colocation {', '.join(missing)} must be in depends")
        if both := sorted({*self.colocation, *self.affinity} & {*self.anti_affinity}):
            raise ValueError(f"{', '.join(both)} cannot be in both affinity and anti_affinity")
        if self.update.order == "canary":
            numbers = sorted(str(port) for port in self.ports.values() if port != "dynamic")
            if numbers:
                raise ValueError(
                    f"a canary cannot share port {', '.join(numbers)} with the old instance"
                )
            if self.stays:
                raise ValueError("a canary cannot share the data of the old instance")
        if bool(self.consul_rules) != ("consul_token" in self.secrets):
            raise ValueError("consul_rules and the secret consul_token must be set together")
