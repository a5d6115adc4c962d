"""Connects LDAP and Active Directory as read-only Keystone domains."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from bob.clients.openstack import IDENTITY, Client, Json
from bob.errors import BobError, UsageError
from bob.identity import accounts, extension, grants, probing, tags
from bob.identity.accounts import DIRECTORY, GROUP
from bob.identity.grants import Grant
from bob.identity.probing import Layout

NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,62}")
LISTED = 200  # Keystone stores a row for each user that it lists, and blocks a worker meanwhile


@dataclass(frozen=True)
class Server:
    """The state of a directory's server. `expires` is its certificate's end, as a Unix time."""

    directory: str
    kind: str
    url: str
    error: str
    expires: float | None


def check_name(api: Client, name: str) -> None:
    """Raise `UsageError` if a name is invalid or a department's."""
    if not NAME.fullmatch(name):
        cure = "Use lowercase letters, digits, . and -."
        raise UsageError(f"{name!r} is not a valid directory name", cure=cure)
    if any(e["name"].lower() == name and not accounts.servers_of(e) for e in accounts.domains(api)):
        raise UsageError(f"{name} is the name of a department", cure="Choose another.")


def connect(api: Client, name: str, layout: Layout, mapped: Sequence[Grant]) -> None:
    """Add a directory or replace its settings, and give its groups their roles.

    The actors in `mapped` need only a name. A new directory is removed again after a failure.
    """
    about = {str(number): url for number, url in enumerate(layout.options["url"].split(","))}
    about["kind"] = layout.kind
    known = accounts.directories(api).get(name)
    new = {"domain": {"name": name, "tags": tags.encoded(DIRECTORY, about)}}
    domain = known or api.ask(IDENTITY, "POST", "/domains", new)["domain"]
    config = {"identity": {"driver": "ldap", "list_limit": LISTED}, "ldap": layout.options}
    try:
        api.ask(IDENTITY, "PUT", f"/domains/{domain['id']}/config", {"config": config})
        api.ask(IDENTITY, "PATCH", f"/domains/{domain['id']}", {"domain": {"enabled": True}})
        tags.store(api, domain["id"], DIRECTORY, about)
        for each in mapped:
            group = accounts.find(api, f"{name}/{each.actor.name}", GROUP)
            grants.add(api, replace(each, actor=group))
    except BaseException:
        if not known:
            with suppress(BobError):
                remove(api, domain)
        raise


def find(api: Client, name: str) -> Json:
    """Return a directory's domain, or raise `UsageError`."""
    if found := accounts.directories(api).get(name):
        return found
    raise UsageError(f"there is no directory {name!r}", cure="See: bob directory ls")


def remove(api: Client, domain: Json) -> None:
    """Remove a directory with its users' roles and tokens, even if it is down. A rerun resumes."""
    path = f"/domains/{domain['id']}"
    if api.listed(IDENTITY, "/projects", "projects", domain_id=domain["id"]):
        cure = "Keystone would delete them. Remove them first: bob project rm"
        raise UsageError(f"the domain {domain['name']} has projects", cure=cure)
    api.ask(IDENTITY, "PATCH", path, {"domain": {"enabled": False}})
    api.delete(IDENTITY, f"{path}/config")
    extension.call(api, "forget", domain=domain["id"])
    api.delete(IDENTITY, path)


def servers(api: Client) -> list[Server]:
    """Bind to every server of every directory, and report the results."""
    found = []
    for name, domain in accounts.directories(api).items():
        for number, url in enumerate(accounts.servers_of(domain)):
            which = {"domain": domain["id"], "server": number}
            answer = extension.call(api, "search", **which, base="", query="", attributes=["1.1"])
            error = str(getattr(probing.fault(url, answer), "message", "")).removeprefix(f"{url}: ")
            found.append(
                Server(
                    name, tags.read(domain, DIRECTORY)["kind"], url, error, answer.get("expires")
                )
            )
    return found
