"""`bob project`: manage projects, whose members share VMs, a network and a quota."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _quota_requests
from bob.commands._cloud import connect
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.errors import UsageError
from bob.vms import values

if TYPE_CHECKING:
    from bob.vms.session import Session

SCHEMA = "bob/project/1"
MOST = 10**6

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The project.")]
DepartmentOption = Annotated[str, typer.Option(metavar="NAME", help="A Keystone domain.")]
CoresOption = Annotated[int | None, typer.Option(min=0, max=MOST, help="The quota of vCPUs.")]
MemoryOption = Annotated[str | None, typer.Option(metavar="SIZE", help="The quota of memory.")]
DiskOption = Annotated[str | None, typer.Option(metavar="SIZE", help="The quota of disk space.")]
AddressesOption = Annotated[
    int | None, typer.Option(min=0, max=MOST, help="The quota of floating IPs: one for each VM.")
]

app = typer.Typer(no_args_is_help=True, help="Manage projects and their quotas.")


def register(parent: typer.Typer) -> None:
    """Add `bob project`."""
    parent.add_typer(app, name="project")


@app.command()
def add(
    name: NameArgument,
    cores: CoresOption = None,
    memory: MemoryOption = None,
    disk: DiskOption = None,
    addresses: AddressesOption = None,
    department: DepartmentOption = "",
    network: Annotated[
        str, typer.Option(metavar="NAME", help="Of its floating IPs. Default: the inventory's.")
    ] = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Create a project with a quota and a network of its own. Safe to rerun."""
    limits = values.quota(cores, memory, disk, addresses)
    with connect(load_context(cluster)) as session:
        _show(session, [ensure(session, name, department or "default", limits, network)], output)


@app.command("set")
def set_quota(
    name: NameArgument,
    cores: CoresOption = None,
    memory: MemoryOption = None,
    disk: DiskOption = None,
    addresses: AddressesOption = None,
    department: DepartmentOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Change a project's quota."""
    from bob.projects import naming, setup

    if not (limits := values.quota(cores, memory, disk, addresses)):
        raise UsageError("no quota was given", cure="Add --cores, --memory, --disk or --addresses.")
    with connect(load_context(cluster)) as session:
        project = naming.find(session.cloud, "project", name, department)
        setup.set_quota(session.cloud, project, limits)
        _show(session, [project], output)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the projects, with their use and quota."""
    with connect(load_context(cluster)) as session:
        found = [each for each in session.cloud.identity.projects() if each.name != "service"]
        _show(session, sorted(found, key=lambda each: each.name), output)


@app.command()
@operation()
def rm(name: NameArgument, department: DepartmentOption = "", *, options: Options) -> None:
    """Delete a project. If it has VMs, volumes or images, that needs --accept data-loss."""
    from bob.project_services import features
    from bob.project_services.k8s import records
    from bob.projects import naming, setup

    setup.check_name(name)
    with connect(context := load_context(options.cluster)) as session:
        project = naming.find(session.cloud, "project", name, department)
        s3 = features.S3 in features.deployed(context.consul())
        clusters = records.specs(context.consul(), project.id)
        params = {
            "name": name,
            "holds": setup.holdings(session.cloud, project, s3=s3, clusters=clusters),
        }
    options.run("remove-project", project.id, params=params, question=f"Delete the project {name}?")


for _each in _quota_requests.COMMANDS:
    app.command()(_each)


def ensure(
    session: Session, name: str, department: str, limits: dict[str, int], network: str = ""
) -> Any:
    """Create the project or complete its setup, and return it."""
    from bob.projects import setup

    session.say(f"setting up the project {name}")
    (outside,), checksums = session.networks([network])
    return setup.ensure(
        session.cloud, name, department, limits, outside, software_checksums=checksums
    )


def _show(session: Session, projects: list[Any], output: Format) -> None:
    from bob.projects.setup import row

    def cells(each: dict[str, Any]) -> list[object]:
        found: list[object] = [each["name"], each["department"] or None, each["vms"]]
        for name, limit in each["quota"].items():
            unit = 1024 if name == "memory" else 1
            found.append(f"{each['used'][name] / unit:g}" + f" of {limit / unit:g}" * (limit >= 0))
        return found

    rows = [row(session.cloud, each) for each in projects]
    titles = "PROJECT", "DEPARTMENT", "VMS", "CORES", "MEMORY GiB", "DISK GiB", "ADDRESSES"
    drawn = table(titles, map(cells, rows))
    console.emit({"schema": SCHEMA, "projects": rows}, output, lambda: console.out.print(drawn))
