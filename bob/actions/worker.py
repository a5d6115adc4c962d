"""The process that calls the functions behind `bob launch`, `bob vm` and `bob project set`.

Reads one call as JSON from stdin and prints progress to stdout. On failure, the last line of stderr
is the error.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from keystoneauth1.exceptions import ClientException
from openstack.exceptions import SDKException

from bob.actions import child, confined, on_project, staging, unpacking, vmware
from bob.actions.calling import RunWorker
from bob.actions.operations import import_vmware
from bob.census import access
from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.cloud import access as cloud_access
from bob.cloud import defaults, host_groups
from bob.cloud.connection import connected, in_project
from bob.cloud.defaults import Size
from bob.cloud.room import explain
from bob.diskimages.files import Workspace
from bob.diskimages.hardware import Choices
from bob.errors import BobError, Permanent, UsageError
from bob.identity import extension
from bob.project_services import on_vms
from bob.projects import setup
from bob.state.node_context import NodeContext
from bob.storage.gate import check_storage
from bob.vms import (
    actions,
    cloning,
    firewall,
    installing,
    launch,
    launching,
    machines,
    plugging,
    snapshots,
    volumes,
)
from bob.vms.session import Session
from bob.vms.ssh_key import Key
from bob.vmware import records as vcenters

TOKEN_SECONDS = RunWorker.timeout + 300
AT_ONCE = 4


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
        together=given.get("together", ""),
        host_group=given.get("host_group", ""),
    )
    image = launch.existing_image(session.cloud, given["image"], size)
    if image.disk_format == "iso":
        work = Workspace(Path.home(), 0, session.say)
        made = installing.install(session, request, image.id, Choices(), work)
    else:
        made = list(launching.run(session, request, image, None, wait=False))
    for each in made:
        session.say(f"{each.machine.name} is running at {each.machine.address or 'a DHCP address'}")


def _delete(session: Session, server: Any) -> None:
    snapshots.remove_vms(session, [server], snapshots.deleted_with(session.cloud, [server]))


def _clone(session: Session, server: Any, name: str) -> None:
    cloning.clone(session, server, name, "", cloning.key_of(session, server))


def _roll_back(session: Session, server: Any, snapshot: str) -> None:
    snapshots.rollback(session, server, snapshots.find(session.cloud, server, snapshot))


def _delete_snapshot(session: Session, server: Any, snapshot: str) -> None:
    snapshots.remove(session.cloud, snapshots.find(session.cloud, server, snapshot))


def _several(session: Session, given: Mapping[str, Any]) -> None:
    def attempt(arguments: dict[str, Any]) -> str:
        name = arguments.pop("vm")
        try:
            name = (server := session.cloud.compute.get_server(name)).name
            ON_VM[given["function"]](replace(session, say=lambda _: None), server, **arguments)
        except (BobError, ClientException, SDKException) as error:
            return f"{name}: {(error if isinstance(error, BobError) else explain(error)).message}"
        session.say(f"{name}: done")
        return ""

    with ThreadPoolExecutor(AT_ONCE) as pool:
        if failed := list(filter(None, pool.map(attempt, given["calls"]))):
            raise Permanent(f"{len(failed)} of {len(given['calls'])} failed: {'; '.join(failed)}")


def _add_project(session: Session, given: Mapping[str, Any]) -> None:
    (outside,), checksums = session.networks([""])
    setup.ensure(session.cloud, **given, outside=outside, software_checksums=checksums)


def _set_quota(session: Session, given: dict[str, Any]) -> None:
    setup.set_quota(session.cloud, session.cloud.identity.get_project(given.pop("project")), given)


def _on_project(session: Session, given: Mapping[str, Any]) -> None:
    from bob.actions.registry import ACTIONS

    kinds = {e.words: e for e in ACTIONS.values() if issubclass(e, on_project.OnProject)}
    action = kinds[given["words"]](**given["fields"])
    with in_project(session.cloud, action.project) as cloud:
        action.run(on_vms.tenant_of(replace(session, cloud=cloud)))


OTHERS: Mapping[str, Callable[[Session, dict[str, Any]], object]] = {
    "launch": _launch,
    "several": _several,
    "add-project": _add_project,
    on_project.FUNCTION: _on_project,
    "quota": _set_quota,
    "delete-image": lambda session, given: session.cloud.image.delete_image(given["image"]),
}
ON_VM: Mapping[str, Callable[..., object]] = {
    "start": actions.start,
    "stop": actions.stop,
    "restart": actions.restart,
    "rm": _delete,
    "resize": actions.resize,
    "bind": actions.bind,
    "move": actions.move,
    "password": actions.set_password,
    "label": actions.label,
    "limit": on_vms.limit,
    "remove-nic": plugging.remove,
}
AS_OWNER: Mapping[str, Callable[..., object]] = {
    "snapshot": snapshots.take,
    "rollback": _roll_back,
    "delete-snapshot": _delete_snapshot,
    "clone": _clone,
    "open": firewall.open_ports,
    "close": firewall.close_ports,
    "forward": on_vms.forward,
    "unforward": on_vms.unforward,
    "add-nic": plugging.add,
    "add-disk": volumes.add,
    "move-disk": volumes.move,
}
WITHOUT_WRITES = (
    "stop", "password", "quota", "add-project", "label", "open", "close", "forward", "unforward",
    on_project.FUNCTION,
)  # fmt: skip


def call(session: Session, function: str, arguments: dict[str, Any]) -> None:
    """Dispatch a call by function name. Raises `BobError` or an openstacksdk error."""
    cloud = session.cloud
    if function in OTHERS:
        OTHERS[function](session, arguments)
    elif function in ON_VM:
        ON_VM[function](session, cloud.compute.get_server(arguments.pop("vm")), **arguments)
    else:
        server = cloud.compute.get_server(arguments.pop("vm"))
        with session.as_owner(server) as owner:
            AS_OWNER[function](owner, server, **arguments)


def _token(api: Client, member: Mapping[str, str]) -> str:
    """Return a token that outlasts the task. The console has applied the approval rules."""
    if member.get("user"):
        with suppress(extension.Outdated):
            who = member["user"], member["project"], TOKEN_SECONDS, member["credential"]
            return extension.issue(api, *who, approved=True)
    return member["token"]


def _login(api: Client, member: Mapping[str, str] | None) -> dict[str, str]:
    admin = api.login
    found = {key: admin[key] for key in ("auth_url", "interface")} | {
        "region_name": admin["region"]
    }
    if admin["ca"]:
        found["cacert"] = str(Path.home() / "ca.pem")
        Path(found["cacert"]).write_text(admin["ca"])
    if member:
        token = {"auth_type": "v3token", "token": _token(api, member)}
        return found | token | {"project_id": member["project"]}
    return found | {
        "OS_USERNAME": admin["username"],
        "password": admin["password"],
        "project_name": admin["project"],
        "user_domain_id": admin["user_domain"],
        "project_domain_id": admin["project_domain"],
    }


def _ensure_flavor(api: Client, function: str, arguments: Mapping[str, Any]) -> None:
    """Create the approved size as a flavor. A member would get the next larger one."""
    with connected(_login(api, None)) as cloud:
        if function == "launch":
            if group := host_groups.named_in(
                specs := host_groups.specs(arguments.get("host_group", ""))
            ):
                host_groups.require(host_groups.read(api), group)
            defaults.ensure_size(cloud, Size(*arguments["size"]), specs=specs)
        else:
            old = machines.size_of(server := cloud.compute.get_server(arguments["vm"]))
            new = Size(
                *(arguments[key] or getattr(old, key) for key in ("cores", "memory", "disk"))
            )
            defaults.ensure_size(cloud, new, specs=server.flavor.get("extra_specs"))


def _import(session: Session, api: Client, given: Mapping[str, Any]) -> None:
    arguments, cloud = given["arguments"], session.cloud
    if vm := arguments["vm"]:
        vm["networks"] = [each.id for each in session.networks(vm["networks"])[0]]
    admin = {
        "user": cloud.current_user_id,
        "project": cloud.current_project_id,
        "credential": "",
        "token": "",
    }
    unpacking.run(_login(api, given["member"] or admin), arguments, on_ceph=session.on_ceph)


def _import_vmware(session: Session, api: Client, consul: Consul, given: Mapping[str, Any]) -> None:
    """Run the import as the admin in its project, with a password: it may outlast any token."""
    with in_project(session.cloud, given["project"]) as cloud:
        token = cloud_access.token(cloud)
        place = {"project_name": token.project_name, "project_domain_id": token.project_domain_id}
        source = asdict(vcenters.find(consul, given["vcenter"]))
        arguments = {**given, "source": source, "api": api.login, "on_ceph": session.on_ceph}
        login = _login(api, None) | place
        confined.run("bob.actions.vmware_worker", login, arguments, import_vmware.SECONDS)


def main() -> None:
    """Run the call given on stdin. Exits with status 1 on error."""
    given = json.load(sys.stdin)
    context, member = NodeContext.unpack(given["cluster"], Path.home()), given["member"]
    function, arguments = given["function"], given["arguments"]
    with child.reporting() as say, ExitStack() as stack:
        if function == vmware.ACT:
            from bob.actions.vmware_worker import act

            act(vcenters.find(context.management(), arguments.pop("vcenter")), **arguments)
            return
        if not (admin := access.login(context.management(), context.nomad(), inside=True)):
            raise UsageError("the cluster has no cloud", cure="Deploy one: bob deploy cloud")
        api = Client(admin)
        if function == "import":
            stack.callback(staging.discard, context.management(), api, arguments["upload"])
        on_ceph = arguments.get("function", function) not in WITHOUT_WRITES and check_storage(
            context
        )
        cloud = stack.enter_context(connected(_login(api, member)))
        session = Session(
            cloud, None if member else context, say, lambda text: say(f"warning: {text}"), on_ceph
        )
        if given.get("approved") and function in ("launch", "resize"):
            _ensure_flavor(api, function, arguments)
        if function == "import":
            _import(session, api, given)
        elif function == vmware.IMPORT:
            _import_vmware(session, api, context.management(), arguments)
        else:
            call(session, function, arguments)


if __name__ == "__main__":
    main()
