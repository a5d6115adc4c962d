"""The process that calls the functions behind `bob launch`, `bob vm` and `bob project set`.

Reads one call as JSON from stdin and prints progress to stdout. On failure, the last line of stderr
is the error.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from bob.alerts.model import one_line
from bob.census import access
from bob.cloud.connection import connected
from bob.cloud.defaults import Size
from bob.errors import BobError, UsageError
from bob.projects import setup
from bob.state.node_context import NodeContext
from bob.storage.gate import check_storage
from bob.vms import actions, cloning, launch, launching, snapshots, volumes
from bob.vms.session import Session
from bob.vms.ssh_key import Key

LINE = 1000


def _launch(session: Session, given: Mapping[str, Any]) -> None:
    size, key = Size(*given["size"]), Key(given["key"]) if given["key"] else None
    request = launching.new_request(
        session,
        session.free_names(given["name"]),
        size,
        key,
        network=given["network"],
        user_data=given["user_data"].encode(),
        ports=tuple(given["ports"]),
        apart=given["apart"],
    )
    image = launch.existing_image(session.cloud, given["image"], size)
    for each in launching.run(session, request, image, None, wait=False):
        session.say(f"{each.machine.name} is running at {each.machine.address or 'a DHCP address'}")


def _delete(session: Session, server: Any) -> None:
    snapshots.remove_vms(session, [server], snapshots.deleted_with(session.cloud, [server]))


def _clone(session: Session, server: Any, name: str) -> None:
    cloning.clone(session, server, name, "", cloning.key_of(session, server))


def _roll_back(session: Session, server: Any, snapshot: str) -> None:
    snapshots.rollback(session, server, snapshots.find(session.cloud, server, snapshot))


def _delete_snapshot(session: Session, server: Any, snapshot: str) -> None:
    snapshots.remove(session.cloud, snapshots.find(session.cloud, server, snapshot))


ON_VM: Mapping[str, Callable[..., object]] = {
    "start": actions.start,
    "stop": actions.stop,
    "restart": actions.restart,
    "rm": _delete,
    "resize": actions.resize,
    "move": actions.move,
    "password": actions.set_password,
}
AS_OWNER: Mapping[str, Callable[..., object]] = {
    "snapshot": snapshots.take,
    "rollback": _roll_back,
    "delete-snapshot": _delete_snapshot,
    "clone": _clone,
    "add-disk": lambda session, server, size: volumes.add(session, server, size),
}
WITHOUT_WRITES = ("stop", "password", "quota")


def call(session: Session, function: str, arguments: dict[str, Any]) -> None:
    """Dispatch a call by function name. Raises `BobError` or an openstacksdk error."""
    cloud = session.cloud
    if function == "launch":
        _launch(session, arguments)
    elif function == "quota":
        setup.set_quota(cloud, cloud.identity.get_project(arguments.pop("project")), arguments)
    elif function in ON_VM:
        ON_VM[function](session, cloud.compute.get_server(arguments.pop("vm")), **arguments)
    else:
        server = cloud.compute.get_server(arguments.pop("vm"))
        with session.as_owner(server) as owner:
            AS_OWNER[function](owner, server, **arguments)


def _login(context: NodeContext, member: Mapping[str, str] | None) -> dict[str, str]:
    if not (admin := access.login(context.management(), context.nomad(), inside=True)):
        raise UsageError("the cluster has no cloud", cure="Deploy one: bob deploy cloud")
    found = {key: admin[key] for key in ("auth_url", "interface")} | {
        "region_name": admin["region"]
    }
    if admin["ca"]:
        found["cacert"] = str(Path.home() / "ca.pem")
        Path(found["cacert"]).write_text(admin["ca"])
    if member:
        token = {"auth_type": "v3token", "token": member["token"]}
        return found | token | {"project_id": member["project"]}
    return found | {
        "OS_USERNAME": admin["username"],
        "password": admin["password"],
        "project_name": admin["project"],
        "user_domain_id": admin["user_domain"],
        "project_domain_id": admin["project_domain"],
    }


def main() -> None:
    """Run the call given on stdin. Exits with status 1 on error."""
    given, last = json.load(sys.stdin), ""

    def say(text: str) -> None:
        nonlocal last
        if text != last:
            sys.stdout.write(one_line(last := text, LINE) + "\n")
            sys.stdout.flush()

    context, member = NodeContext.unpack(given["cluster"], Path.home()), given["member"]
    try:
        on_ceph = given["function"] not in WITHOUT_WRITES and check_storage(context)
        with connected(_login(context, member)) as cloud:
            session = Session(
                cloud,
                None if member else context,
                say,
                lambda text: say(f"warning: {text}"),
                on_ceph,
            )
            call(session, given["function"], given["arguments"])
    except BobError as error:
        sys.exit(one_line(f"{error.message.rstrip('.')}. {error.cure}".strip(), LINE))


if __name__ == "__main__":
    main()
