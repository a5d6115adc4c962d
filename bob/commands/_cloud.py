"""OpenStack sessions for the VM commands, as the operator or from a member's clouds.yaml."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import load_context, openstack_environment
from bob.commands._tables import printable
from bob.errors import BobError, UsageError
from bob.storage import gate

if TYPE_CHECKING:
    from bob.machine.caching import Say
    from bob.state.operator_context import Context
    from bob.vms.listing import Reader
    from bob.vms.session import Session

T = TypeVar("T")
CloudOption = Annotated[
    str | None,
    typer.Option(
        "--cluster",
        envvar="BOB_CLUSTER",
        metavar="NAME",
        help="The cluster, or the path of a member's clouds.yaml.",
    ),
]


def login(context: Context) -> dict[str, str]:
    """Return the OpenStack admin's credentials. Raises `UsageError` if there is no cloud."""
    try:
        return openstack_environment(context)
    except UsageError as error:
        raise UsageError(
            f"the cluster {context.cluster} has no reachable cloud: {error.message}",
            cure="Deploy one: bob deploy cloud",
        ) from error


def warn(text: str) -> None:
    """Print a warning on stderr."""
    console.err.print(f"[yellow]warning:[/] {escape(printable(text))}")


def tell(text: str) -> None:
    """Print a line on stdout, sanitized because it may contain names set by other projects."""
    console.out.print(printable(text), markup=False, emoji=False)


@contextmanager
def spinner() -> Iterator[Say]:
    """Yield a function that sets a spinner's text.

    The spinner starts on the first call, so the caller can prompt before that.
    """
    status = console.err.status("")

    def say(text: str) -> None:
        status.update(escape(printable(text)))
        status.start()

    try:
        yield say
    finally:
        status.stop()


@contextmanager
def connect(
    cluster: str | Context | None, *, writes: bool = False, say: Say | None = None
) -> Iterator[Session]:
    """Open an OpenStack session. Given a `Context`, always log in as the operator.

    With `writes`, an operator's session is refused while Ceph is full.
    """
    from bob.cloud import tokens
    from bob.cloud.connection import connected
    from bob.projects import clouds_file
    from bob.vms.session import Session

    if cluster is None or isinstance(cluster, str):
        member = clouds_file.chosen(cluster)
        context = None if member else load_context(cluster)
    else:
        member, context = None, cluster
    on_ceph = bool(writes and context and gate.check_storage(context))
    file = tokens.file_of(context.cluster if context else member)
    variables = login(context) if context else member or {}
    with spinner() as own, connected(variables, file, proxied=context is None) as cloud:
        yield Session(cloud, context, say or own, warn, on_ceph)


def read_vms(cluster: str | None, read: Callable[[Reader], T]) -> T:
    """Run `read` with the stored token. If that fails, log in, and run it with retries."""
    from bob.cloud import tokens
    from bob.projects import clouds_file
    from bob.state.operator_context import Context
    from bob.vms import listing

    proxied = {"https_proxy", "http_proxy", "all_proxy"} & {name.lower() for name in os.environ}
    with suppress(BobError, OSError):
        member = clouds_file.chosen(cluster)
        token = tokens.load(tokens.file_of(member or Context.load(cluster).cluster))
        if token and not (member and proxied):  # an operator always has a route to the cluster
            return read(listing.Reader(token, listing.direct(token)))
    from bob.vms.session import reader

    with connect(cluster) as session:
        return read(reader(session.cloud))


@contextmanager
def vm_of(cluster: str | None, name: str, *, writes: bool = True) -> Iterator[tuple[Session, Any]]:
    """Yield a session and the named VM. With `writes`, the session is in the VM's project."""
    from bob.vms.machines import find

    with connect(cluster, writes=writes) as session:
        server = find(session.cloud, name)
        if not writes:
            yield session, server
            return
        with session.as_owner(server) as owner:
            yield owner, server
