"""The schema of `service.yaml`. Parameters are defined in the module `parameter`.

A service is named after its directory.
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
FORMER_EXPOSE = "door"  # an alias of the key `expose`


class CountRule(Part):
    """An instance count that depends on the cluster size.

    `per_node` is the count on each node; `by_size` maps a minimum number of nodes to a total count.
    """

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
        """Return the instance count for a cluster with this many nodes."""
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
    """Resolve a fixed count or a rule for a cluster with this many nodes."""
    return rule if isinstance(rule, int) else rule.count(nodes)


class Expose(Part):
    """A dedicated load balancer port: the only route for TCP, an addition to the path for HTTP."""

    by: Name
    """The load balancer service; must be in `depends`."""
    port: Annotated[int, Field(strict=True, ge=1, le=65535)]
    mode: Literal["http", "tcp"] = "http"
    """`tcp`: anything that is not HTTP, like a database."""
    check: Annotated[str, Field(pattern="^/[A-Za-z0-9._~/?&=%:,;+@!-]*$")] | None = None
    """HTTP only: a path that the load balancer probes, in addition to checking the port."""

    @model_validator(mode="after")
    def _check_is_http(self) -> Expose:
        if self.check is not None and self.mode != "http":
            raise ValueError("a check path needs mode http")
        return self


def refuse_wrong_expose(expose: Expose, routed_by: str | None, depends: tuple[str, ...]) -> None:
    """Raise `ValueError` if `expose` conflicts with `routed_by` or `depends`."""
    if expose.by not in depends:
        raise ValueError(f"expose.by {expose.by!r} must be in depends")
    if expose.mode == "tcp" and routed_by is not None:
        raise ValueError("routed_by works only for HTTP")
    if expose.mode == "http" and routed_by != expose.by:
        raise ValueError(f"expose for HTTP needs routed_by: {expose.by}")


def tags_for(routed_by: str | None, expose: Expose | None) -> tuple[str, ...]:
    """Return a service's Consul routing tags, which are documented in jobs/README.md."""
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
    """A systemd unit that the package starts and that would conflict with the service."""
    mask: str | None = None
    """A unit of the package that must never start, not even during the installation."""


class Check(Part):
    """A Consul health check of an instance.

    With `path`, a GET must return 2xx. With `command`, the command runs in the task and must exit
    0. Otherwise the port must accept connections.
    """

    port: str | None = None
    path: Annotated[str, Field(pattern="^/")] | None = None
    command: tuple[str, ...] = ()
    task: Name | None = None
    """The task that runs the command; by default the one named after the service."""
    interval: Seconds = 1
    timeout: Seconds = 1
    restart_after: Annotated[float, Field(ge=0, le=86400)] = 0
    """Seconds of failure after which the instance counts as hung and is restarted; 0 for never.

    Unsuitable for a check that also fails while data is loading or syncing, or while another
    service is down.
    """

    @property
    def kind(self) -> Literal["http", "script", "tcp"]:
        """The Nomad check type."""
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
    """`canary` first starts one new instance next to the old ones, which must become healthy."""
    parallel: Positive = 1
    """How many instances are replaced at a time."""
    healthy_after: Seconds = 1
    """How long a new instance's checks must pass before the next instance is replaced."""
    deadline: Seconds = 60
    """How long a new instance may take to become healthy."""
    revert: bool = True
    """Whether to roll back automatically if a new instance fails."""


class Upgrade(Part):
    """Shell commands for `bob upgrade cloud`.

    They run in a copy of the task `prepare`, as the user named after the service.
    """

    migrate: tuple[str, ...] = ()
    """Schema migrations, while the service is stopped."""
    online: tuple[str, ...] = ()
    """Data migrations that are safe while the service runs."""
    check: str = ""
    """Exits 0 if the service can be upgraded, 1 with warnings."""
    reload: tuple[str, ...] = ()
    """Names of the tasks that get SIGHUP once the hosts run the new release."""


class Service(Part):
    """A service of the catalogue."""

    name: Name
    title: str
    driver: Literal["docker", "exec", "raw_exec", "qemu"]
    count: Count
    """The default number of instances, each on a different host."""
    minimum: Positive = 1
    """The fewest instances that the service can work with."""
    maximum: Positive | None = None
    """The most instances that can work together, e.g. because they do not share their data."""
    maximum_pinned: Positive | None = None
    """Like `maximum`, but applies only while the data is on local disks; see `stays`."""
    depends: tuple[Name, ...] = ()
    """Services that are deployed first."""
    routed_by: Name | None = None
    """The load balancer that routes HTTP requests for `/<name>/` here; must be in `depends`."""
    expose: Annotated[
        Expose | None, Field(validation_alias=AliasChoices("expose", FORMER_EXPOSE))
    ] = None
    """A dedicated load balancer port; required to route anything but HTTP."""
    stays: bool | Literal["without_storage"] = False
    """Whether the service has local data, and is thus pinned to the nodes it was deployed on.

    `without_storage` pins it only if the cluster had no storage for its data at that time.
    """
    needs_storage: bool = False
    """Whether the service keeps its data in cluster storage, which must be deployed first."""
    majority: bool = False
    """Whether the service needs a quorum of its instances."""
    colocation: tuple[Name, ...] = ()
    """Services that must all run on any node that runs this one; must be in `depends`."""
    affinity: tuple[Name, ...] = ()
    """Services whose nodes are preferred."""
    anti_affinity: tuple[Name, ...] = ()
    """Services whose nodes are avoided where possible."""
    packages: tuple[Package, ...] = ()
    image: Name | None = None
    """Name of the image built from the directory `image`; its tag is a content hash."""
    pull: Name | None = None
    """Name of the image that hosts pull from the registry."""
    pull_variants: tuple[Name, ...] = ()
    """Images with optional parts. A service that runs one keeps it through updates."""
    pull_needs: tuple[str, ...] = ()
    """Debian packages that this image must have, though an instance would start without them."""
    ports: Mapping[Label, Port] = {}
    """Ports by label: a number, or `dynamic` to let Nomad choose.

    The label appears in the names of the task's environment variables.
    """
    access: Mapping[Label, Access] | None = None
    """The access level of each port, `cluster` if unlisted. None makes all ports `public`."""
    port_ranges: tuple[PortRange, ...] = ()
    https: tuple[Label, ...] = ()
    """The ports that speak HTTPS, with the certificate `server`."""
    certificates: Mapping[ItemName, Certificate] = {}
    check: Check | None = None
    checks: tuple[Check, ...] = ()
    """Multiple checks, all of which must pass."""
    update: Update = Update()
    upgrade: Upgrade | None = None
    logs: Literal["nomad", "journal"] = "nomad"
    """`journal`: its Docker and raw_exec tasks log to the host's journal, not to Nomad's files."""
    config_update: Literal["auto", "pinned"] = "auto"
    """When a new configuration takes effect: at once, or (`pinned`) on restart or deployment."""
    parameters: Mapping[ItemName, Parameter] = {}
    templates: tuple[FileName, ...] = ()
    """Configuration files in the directory `templates` that an operator may override."""
    consul_rules: str = ""
    """Consul ACL rules (HCL) beyond read access, for the token in the secret `consul_token`."""

    @computed_field  # type: ignore[prop-decorator]
    @property
    def door(self) -> Expose | None:
        """An alias of `expose`, kept for custom job templates and consumers of the JSON."""
        return self.expose

    @property
    def all_checks(self) -> tuple[Check, ...]:
        """`check` and `checks` combined."""
        return ((self.check,) if self.check else ()) + self.checks

    def with_defaults(self, defaults: Mapping[str, int]) -> Service:
        """Return a copy with the defaults of the given parameters replaced."""
        parameters = {
            name: each.model_copy(update={"default": defaults[name]}) if name in defaults else each
            for name, each in self.parameters.items()
        }
        return self.model_copy(update={"parameters": parameters})

    def running(self, image: str | None) -> Service:
        """Return a copy that pulls the same variant as `image`, if that is one."""
        found = [each for each in self.pull_variants if f"/{each}@" in (image or "")]
        return self.model_copy(update={"pull": found[0]}) if found else self

    def least(self, count: int) -> int:
        """Return how many of `count` instances must run for the service to stay available.

        The result is 0 for an unpinned service, whose lost instances are rescheduled.
        """
        if not self.stays:
            return 0
        return count // 2 + 1 if self.majority else 1

    @property
    def tags(self) -> tuple[str, ...]:
        """The Consul tags by which load balancers discover the service."""
        encrypted = self.routed_by and next(iter(self.ports)) in self.https
        return tags_for(self.routed_by, self.expose) + (f"{self.routed_by}-tls",) * bool(encrypted)

    def access_to(self, label: str) -> Access:
        """Return a port's access level."""
        return "public" if self.access is None else self.access.get(label, "cluster")

    @property
    def closed_ports(self) -> tuple[str, ...]:
        """The labels of the ports that are reachable only from within the cluster."""
        return tuple(label for label in self.ports if self.access_to(label) == "cluster")

    @property
    def peer_tls(self) -> bool:
        """Whether its instances authenticate each other."""
        return any(certificate.peers for certificate in self.certificates.values())

    @property
    def routes(self) -> tuple[str, ...]:
        """The tags that let a load balancer keep the service's routes while no instance runs.

        These are `tags`, plus a marker if instances bind the exposed port on their host's address.
        """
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
