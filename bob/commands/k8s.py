"""`bob k8s`: Kubernetes clusters for projects."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from bob import console
from bob.commands import _k8s_offer
from bob.commands._actions import build, show
from bob.commands._backup_targets import AtOption, TargetOption, chosen
from bob.commands._cloud import CloudOption, tell, warn
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._k8s_access import Access, Json, access
from bob.commands._operation import Options, operation
from bob.commands._project_services import ProjectOption
from bob.commands._tables import table
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

Name = Annotated[str, typer.Argument(help="The Kubernetes cluster.")]
FileOption = Annotated[
    Path | None, typer.Option(help="The kubeconfig to add it to. Default: kubectl's.")
]
NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Do not wait for the workers.")]
RangeOption = Annotated[str, typer.Option(metavar="CIDR", help="Default: a free /16.")]

app = typer.Typer(no_args_is_help=True, help="Run Kubernetes clusters in a project.")


def register(parent: typer.Typer) -> None:
    """Add `bob k8s`."""
    parent.add_typer(app, name="k8s")


def _is_request(result: Json, output: Format = Format.TEXT) -> bool:
    """Say so if an action waits for an approval."""
    if result["request"]:
        view = {"schema": "bob/k8s-request/1", "request": result["request"]}
        console.emit(view, output, lambda: tell(" ".join(result["log"])))
    return bool(result["request"])


def _write_kubeconfig(way: Access, name: str, file: Path | None) -> None:
    from bob.project_services.k8s import kubeconfig, pki

    text, file = (
        way.act("kubeconfig", name=name)["secrets"]["kubeconfig"],
        file or kubeconfig.default_file(),
    )
    console.err.print(
        f"The current context of {file} is {kubeconfig.merge(file, text)}.", markup=False
    )
    way.wait(name, "the API", lambda found: pki.user_name(way.user) in found.get("admins", ()))


def _show(found: Json, output: Format) -> None:
    def draw() -> None:
        tell(
            f"{found['name']} is {found['state']}: Kubernetes {found['version']} "
            f"at {found['url'] or 'no address yet'}"
        )
        for rows in filter(None, (found["nodes"], found["workloads"])):
            console.out.print(
                table([*map(str.upper, rows[0])], (map(str, e.values()) for e in rows))
            )
        for each in found["problems"]:
            warn(each)

    console.emit({"schema": "bob/k8s-cluster/1", **found}, output, draw)


def _settle(way: Access, name: str, output: Format, *, no_wait: bool, **wanted: object) -> None:
    wanted |= {} if no_wait else {"state": "ready"}
    _show(
        way.wait(name, name, lambda e: e and all(e[key] == wanted[key] for key in wanted)), output
    )


@app.command()
def add(
    name: Name,
    workers: Annotated[int, typer.Option(help="How many VMs.")] = 3,
    cores: Annotated[int, typer.Option(help="Of each worker.")] = 2,
    memory: Annotated[str, typer.Option(help="Of each worker.")] = "4GB",
    disk: Annotated[str, typer.Option(help="Of each worker.")] = "20GB",
    version: Annotated[str, typer.Option(help="Like 1.37. Default: the newest on offer.")] = "",
    network: Annotated[str, typer.Option(metavar="NAME", help="Default: the project's own.")] = "",
    pods: RangeOption = "",
    services: RangeOption = "",
    mirror: Annotated[
        str, typer.Option(metavar="URL", help="A registry that workers try first.")
    ] = "",
    single_replica: Annotated[
        bool, typer.Option("--single-replica", help="A control plane without failover, for tests.")
    ] = False,
    file: FileOption = None,
    no_wait: NoWaitOption = False,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Create a cluster, and write a kubeconfig. After Ctrl-C, the robot continues."""
    from bob.project_services.k8s import kubeconfig

    fields: Json = {
        "name": name,
        "workers": workers,
        "cores": cores,
        "memory": memory,
        "disk": disk,
    }
    fields |= {
        "version": version,
        "on": network,
        "pods": pods,
        "services": services,
        "mirror": mirror,
        "single_replica": single_replica,
    }
    checked: Any = build("add-k8s", project="0", **fields)
    checked.check_input()
    kubeconfig.read(file or kubeconfig.default_file())
    if not _is_request((way := access(cluster, project)).act("add-k8s", **fields), output):
        way.wait(name, "its address", lambda found: found.get("url"))
        _write_kubeconfig(way, name, file)
        _settle(way, name, output, no_wait=no_wait)


@app.command()
def ls(
    name: Annotated[str, typer.Argument(help="Show this one's nodes and workloads.")] = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the clusters."""
    from bob.project_services.tenant import named

    found = (way := access(cluster, project, name)).clusters()
    if name:
        _show(named(found, name, "cluster"), output)
        return
    names = way.project_names()

    def cells(e: Json) -> tuple[object, ...]:
        workers = f"{sum(each['state'] == 'ready' for each in e['nodes'])} of {e['workers']}"
        return e["name"], names.get(e["project"]), e["state"], e["version"], workers, e["url"]

    show(
        "k8s-clusters",
        found,
        output,
        "NAME, PROJECT, STATE, VERSION, WORKERS, API",
        map(cells, found),
    )


@app.command("kubeconfig")
def get_kubeconfig(
    name: Name, file: FileOption = None, project: ProjectOption = "", cluster: CloudOption = None
) -> None:
    """Write a kubeconfig. It works for a year, while you are a member of the project."""
    _write_kubeconfig(access(cluster, project, name), name, file)


@app.command()
def scale(
    name: Name,
    workers: Annotated[int, typer.Argument(help="How many VMs.")],
    no_wait: NoWaitOption = False,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Add workers, or drain and delete some, one at a time."""
    way = access(cluster, project, name)
    if not _is_request(way.act("scale-k8s", name=name, workers=workers), output):
        _settle(way, name, output, no_wait=no_wait, workers=workers)


@app.command()
def upgrade(
    name: Name,
    version: Annotated[str, typer.Option(help="Like 1.37. Default: the next on offer.")] = "",
    no_wait: NoWaitOption = False,
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Upgrade the control plane, then replace one worker at a time, within disruption budgets."""
    way = access(cluster, project, name)
    way.act("upgrade-k8s", yes=yes, name=name, version=version)
    _settle(way, name, output, no_wait=no_wait)


@app.command()
def rm(
    name: Name,
    volumes: Annotated[
        str, typer.Option(metavar="keep|delete", help="Default: ask; keep with --yes.")
    ] = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
) -> None:
    """Delete a cluster, with its workers and load balancers."""
    way = access(cluster, project, name)
    if (
        not (volumes or yes)
        and console.err.is_terminal
        and typer.confirm("Delete its volumes too?", err=True)
    ):
        volumes = "delete"
    if not _is_request(way.act("remove-k8s", yes=yes, name=name, volumes=volumes or "keep")):
        way.wait(name, "the removal", lambda found: not found)
        tell(
            f"{name} is deleted."
            + " Its volumes stay: openstack volume list" * (volumes != "delete")
        )


@app.command()
@operation()
def restore(name: Name, at: AtOption = "", target: TargetOption = "", *, options: Options) -> None:
    """For the operator: restore a cluster that was deleted, or has lost etcd's quorum for good.

    Missing volumes are restored too. Those that still exist keep their data.
    """
    from bob.backups import catalog, decide
    from bob.commands._vm_backups import find_backup
    from bob.durations import timestamp

    context, target = chosen(options.cluster, target)
    backup = find_backup(context, target, name, at, catalog.K8S)
    question = f"Restore {backup.name} as of {timestamp(backup.time)}?"
    options.submit(decide.restore_request(target, backup, {}, name, ""), question=question)


@app.command()
def offer(
    version: Annotated[
        str, typer.Argument(help="Like 1.37.2. Without it, list those on offer.")
    ] = "",
    mirror: Annotated[
        str, typer.Option(metavar="URL", help="A mirror of upstream's downloads.")
    ] = "",
    fresh: Annotated[bool, typer.Option("--fresh", help="Take Debian's newest packages.")] = False,
    off: Annotated[bool, typer.Option("--off", help="Stop offering it.")] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """For the operator: build a version's images, so that clusters can use it."""
    from bob.project_services.k8s import records

    if not version and (off or fresh or mirror):
        raise UsageError("these options need a version", cure="List them: bob k8s offer")
    context = load_context(cluster)
    if off:
        _k8s_offer.withdraw(context, version, yes=True)
    elif version:
        _k8s_offer.offer(context, version, mirror, fresh=fresh)
    used = [each.release.version for each in records.specs(context.consul())]
    rows = [
        {"version": e.version, "clusters": used.count(e.version)}
        for e in records.releases(context.consul())
    ]
    show("k8s-versions", rows, output, "VERSION, CLUSTERS", (map(str, e.values()) for e in rows))
