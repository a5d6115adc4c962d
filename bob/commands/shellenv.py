"""`bob shellenv`: environment variables for the stock consul, nomad and openstack CLIs."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Annotated
from urllib.parse import urlsplit

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context, openstack_environment
from bob.errors import BobError, UsageError

if TYPE_CHECKING:
    from bob.clients.http import Http
    from bob.state.operator_context import Context

CONSUL_TOKEN_FILE = "consul-operator.token"  # noqa: S105  the name of a file


def shellenv(
    cluster: ClusterOption = None,
    openstack: Annotated[
        bool,
        typer.Option("--openstack", help="Also export the OpenStack credentials of the admin."),
    ] = False,
    clouds_yaml: Annotated[
        bool, typer.Option("--clouds-yaml", help="Print the admin's clouds.yaml instead.")
    ] = False,
) -> None:
    """Print the environment for the stock CLIs: eval "$(bob shellenv)"."""
    context = load_context(cluster)
    if clouds_yaml:
        sys.stdout.write(_clouds_yaml(context))
        return
    exports = values(context)
    if openstack:
        exports |= openstack_environment(context)
    nodes = (str(address) for node in context.nodes for address in node.addresses.values())
    exports |= no_proxy(os.environ, exports.values(), nodes)
    lines = [f"export {name}={shlex.quote(value)}" for name, value in exports.items()]
    if missing := _missing_folders(context):
        lines.append(f'export PATH={shlex.quote(os.pathsep.join(missing))}:"$PATH"')
    sys.stdout.write("\n".join(lines) + "\n")


def values(context: Context) -> dict[str, str]:
    """Return the variables to export.

    Consul's token is kept in a private file. Nomad's CLI has no such option.
    """
    from bob.paths import write_private

    secrets = context.secrets()
    token_file = context.folder / CONSUL_TOKEN_FILE
    write_private(token_file, secrets.operator.get_secret_value().encode())
    consul, nomad = context.consul(), context.nomad()
    return {
        "CONSUL_HTTP_ADDR": _live(consul.http, consul.leader),
        "CONSUL_HTTP_TOKEN_FILE": str(token_file),
        "CONSUL_CACERT": str(context.consul_ca_file),
        "NOMAD_ADDR": _live(nomad.http, nomad.leader),
        "NOMAD_CACERT": str(context.nomad_ca_file),
        "NOMAD_TOKEN": secrets.nomad_management.get_secret_value(),
    }


def no_proxy(
    environment: Mapping[str, str], exported: Iterable[str], nodes: Iterable[str]
) -> dict[str, str]:
    """Extend `no_proxy` by the nodes' addresses and the hosts of the URLs, if a proxy is set."""
    before = environment.get("no_proxy") or environment.get("NO_PROXY", "")
    if before == "*" or not {"https_proxy", "http_proxy", "all_proxy"} & {
        name.lower() for name, value in environment.items() if value
    }:
        return {}
    hosts = (urlsplit(each).hostname for each in exported if each.startswith(("http:", "https:")))
    entries = dict.fromkeys(filter(None, (*before.split(","), *hosts, *nodes)))
    return dict.fromkeys(("no_proxy", "NO_PROXY"), ",".join(entries))


def _clouds_yaml(context: Context) -> str:
    import yaml

    from bob.services.openstack import clouds_yaml

    content = clouds_yaml(context.cluster, openstack_environment(context))
    return yaml.safe_dump(content, sort_keys=False)


def _live(http: Http, ask: Callable[[], str]) -> str:
    """Return the address of the first server that responds.

    If none does, return the first one anyway, and let the stock CLI report the failure.
    """
    try:
        ask()
    except BobError as error:
        console.err.print(f"[yellow]warning:[/] {escape(error.message)}")
    return http.address


def _missing_folders(context: Context) -> list[str]:
    """Return the directories of Bob's toolchain binaries that are not on PATH yet."""
    from bob import toolchain

    known = os.environ.get("PATH", "").split(os.pathsep)
    try:
        wanted = context.inventory().versions
        versions = {"consul": wanted.consul, "nomad": wanted.nomad}
    except UsageError:  # no local inventory: use the default versions
        versions = None
    tools = toolchain.status(versions=versions).values()
    folders = (str(tool.path.parent) for tool in tools if tool is not None)
    return [folder for folder in dict.fromkeys(folders) if folder not in known]
