"""JSON views and text output for services, their plans and their configuration.

Secret values are never passed to this module.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Any

from rich.markup import escape

from bob import console
from bob.clients.consul import Check
from bob.services.catalogue import Catalogue, Parameter, Service, as_text, own_catalogue
from bob.services.configuration.store import Generation, difference
from bob.services.specs import ServiceSpec, parse_spec
from bob.state.status.snapshot import healthy_instances
from bob.state.view import ClusterView

if TYPE_CHECKING:
    from bob.services.plans import ServicePlan

OWN, ADDED, GONE = "bob", "operator", "nobody"  # where a service's definition comes from


def offered(catalogue: Catalogue, name: str, *, deployed: bool | None) -> dict[str, Any]:
    """Build a service's row from the catalogue alone.

    `deployed` is None if it is unknown because the cluster is not responding.
    """
    service = catalogue.service(name)
    return {
        "name": name,
        "title": service.title,
        "driver": service.driver,
        "from": OWN if name in own_catalogue().names() else ADDED,
        "deployed": deployed,
        "instances": None,
        "count": _rule(service, None),
        "generation": None,
        "newest_generation": 0,
        "image": None,
        "nodes": [],
    }


def row(
    catalogue: Catalogue, view: ClusterView, checks: Iterable[Check], name: str
) -> dict[str, Any]:
    """Build a service's row from the cluster state and all of Consul's `checks`.

    `instances` is None if the service is not deployed. `generation` is the rolled-out
    configuration, and `newest_generation` the latest written. They differ if the service is pinned
    or applies live parameters itself.
    """
    service = catalogue.service(name) if name in catalogue.names() else None
    document = view.services.get(name)
    spec = parse_spec(document) if document else None
    job = view.jobs.get(name)
    healthy = healthy_instances(job, view.nodes.values(), checks) if job else 0
    return {
        "name": name,
        "title": service.title if service else "no longer in the catalogue",
        "driver": service.driver if service else "",
        "from": _origin(catalogue, view, name),
        "deployed": spec is not None,
        "instances": {"wanted": spec.count, "healthy": healthy} if spec else None,
        "count": _rule(service, spec),
        "generation": spec.generation if spec else None,
        "newest_generation": view.generations.get(name, 0),
        "image": spec.image if spec else None,
        "nodes": _nodes(view, name),
    }


def _origin(catalogue: Catalogue, view: ClusterView, name: str) -> str:
    if f"{name}/service.yaml" in view.catalogue:
        return ADDED
    return OWN if name in catalogue.names() else GONE


def _rule(service: Service | None, spec: ServiceSpec | None) -> str:
    if spec and spec.scaled:
        return f"{spec.count} (set by an operator)"
    return str(service.count) if service else ""


def _nodes(view: ClusterView, name: str) -> list[str]:
    job = view.jobs.get(name)
    names = {node.id: node.name for node in view.nodes.values()}
    found = {names.get(a.node_id, a.node_id) for a in job.allocations if a.running} if job else ()
    return sorted(found)


def parameters(
    service: Service, configuration: Generation, known_secrets: Collection[str] | None
) -> list[dict[str, Any]]:
    """Build one row per service parameter. For a secret, show only whether it is set.

    `known_secrets` is None if the caller has no access to the secrets.
    """
    rows = []
    for name, parameter in service.parameters.items():
        if parameter.secret:
            is_set = name in (known_secrets or ())
            value = _secret(parameter, is_set, known_secrets is not None)
        else:
            is_set = name in configuration.values
            default = "" if parameter.default is None else as_text(parameter.default)
            value = configuration.values.get(name, default)
        rows.append(
            {
                "name": name,
                "title": parameter.title,
                "type": parameter.type,
                "value": value,
                "set": is_set,
                "secret": parameter.secret,
                "live": parameter.live,
                "unit": parameter.unit,
                "allowed": allowed(parameter),
            }
        )
    return rows


def _secret(parameter: Parameter, is_set: bool, known: bool) -> str:
    if not known:
        return "(no access)"
    if is_set:
        return "(set)"
    return "(not set)" if parameter.generate is None else "(generated at deployment)"


def allowed(parameter: Parameter) -> str:
    """Describe the values that a parameter accepts."""
    parts: list[str] = [parameter.type]
    if parameter.choices:
        parts = [f"one of {', '.join(parameter.choices)}"]
    if parameter.pattern:
        parts.append(f"matching {parameter.pattern}")
    if parameter.minimum is not None:
        parts.append(f"from {parameter.minimum:g}")
    if parameter.maximum is not None:
        parts.append(f"to {parameter.maximum:g}")
    if parameter.unit:
        parts.append(parameter.unit)
    if parameter.live:
        parts.append("(applied without a restart)")
    return " ".join(parts)


def changes(service: Service, kept: Iterable[Generation]) -> list[dict[str, Any]]:
    """List the changes in each generation, newest first. `kept` must be oldest first."""
    rows, before = [], Generation()
    for each in kept:
        lines = difference(service, before, each) if each.number == before.number + 1 else ()
        rows.append(
            {
                "number": each.number,
                "at": each.at,
                "by": each.by,
                "operation": each.operation,
                "changes": list(lines),
            }
        )
        before = each
    return rows[::-1]


def draw_list(rows: list[dict[str, Any]]) -> None:
    """Print one line per service."""
    for each in rows:
        found = each["instances"]
        unknown = "?" if each["deployed"] is None else "-"
        state = f"{found['healthy']} of {found['wanted']}" if found else unknown
        console.out.print(f"{each['name']:20} {state:8} {escape(each['title'])}")


def draw_service(found: dict[str, Any], model: dict[str, Any] | None) -> None:
    """Print one service. `model` is its catalogue entry, or None if that was removed."""
    console.out.print(f"[bold]{found['name']}[/]: {escape(found['title'])}")
    running = found["instances"]
    if running:
        nodes = ", ".join(found["nodes"]) or "no node"
        console.out.print(f"  running    {running['healthy']} of {running['wanted']} on {nodes}")
        if found["generation"] is not None:
            newest = found["newest_generation"]
            console.out.print(f"  config     {found['generation']} (newest: {newest})")
    else:
        unknown = "unknown" if found["deployed"] is None else "not deployed"
        console.out.print(f"  running    {unknown}")
    console.out.print(f"  instances  {escape(str(found['count']))}")
    if found["image"]:
        console.out.print(f"  image      {escape(found['image'])}")
    if model:
        ports = ", ".join(f"{name} {port}" for name, port in model["ports"].items())
        console.out.print(f"  driver     {model['driver']}; ports: {ports or 'none'}")
        if model["depends"]:
            console.out.print(f"  needs      {', '.join(model['depends'])}")
        console.out.print(
            f"  update     {model['update']['order']}, config {model['config_update']}"
        )


def draw_plans(plans: tuple[ServicePlan, ...], size: str) -> None:
    """Print each planned change and placement failure, then the sizing."""
    for each in plans:
        if each.error:
            console.out.print(f"[red]{each.service}[/]: {escape(each.error)}")
        elif not (each.changes or each.unplaced):
            console.out.print(f"{each.service}: up to date")
        for line in each.changes:
            console.out.print(f"  [yellow]~[/] {each.service}: {escape(line)}")
        for line in each.unplaced:
            console.out.print(f"  [red]![/] {each.service}: {escape(line)}")
    if sized := [each for each in plans if each.sized]:
        console.out.print(f"Sized for {size}; bob config set overrides:", markup=False)
        for each in sized:
            values = ", ".join(f"{name}={value}" for name, value in each.sized.items())
            console.out.print(f"  {each.service:12} {values}; reserves {each.memory} MiB in all")
    console.out.print(f"Memory for all instances: {sum(p.memory for p in plans) / 1024:.1f} GiB")


def draw_parameters(view: dict[str, Any]) -> None:
    """Print a service's parameters with their allowed values, and its templates."""
    console.out.print(
        f"[bold]{view['service']}[/], configuration {view['generation']} ({view['config_update']})"
    )
    for each in view["parameters"]:
        value = escape(str(each["value"]))
        mark = "" if each["set"] else " [dim](default)[/]" if not each["secret"] else ""
        about = "; ".join(part for part in (each["title"], each["allowed"]) if part)
        console.out.print(f"  {each['name']:24} {value}{mark}  [dim]{escape(about)}[/]")
    for name, replaced in view["templates"].items():
        words = "replaced by an operator" if replaced else "from the catalogue"
        console.out.print(f"  {name:24} [dim]template {words}[/]")
