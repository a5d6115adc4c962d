"""Users and groups. Those of a directory are named DIRECTORY/NAME."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus

from bob.clients.http import Unreachable
from bob.clients.openstack import COMPUTE, IDENTITY, Client, Json
from bob.errors import Temporary, UsageError
from bob.identity import extension, tags
from sidecars.openstack.keystone_logins import DISABLED

DEFAULT, DIRECTORY = "default", "bob_directory"
USER, GROUP = "user", "group"
WIREGUARD = "wireguard"  # the credential type of a VPN device


@dataclass(frozen=True)
class Actor:
    """A user or a group. `domain` is an id."""

    id: str
    name: str
    kind: str = USER
    domain: str = DEFAULT
    enabled: bool = True
    email: str = ""

    @property
    def path(self) -> str:
        """Its path in Keystone's API."""
        return f"/{self.kind}s/{self.id}"

    @property
    def is_local(self) -> bool:
        """Whether Keystone stores it, and not a directory."""
        return self.domain == DEFAULT


def domains(api: Client) -> list[Json]:
    """List Keystone's domains: the default one, departments and directories."""
    return api.listed(IDENTITY, "/domains", "domains")


def servers_of(domain: Json) -> list[str]:
    """Return the URLs of a domain's directory; none if it is a department."""
    return [url for key, url in tags.read(domain, DIRECTORY).items() if key.isdigit()]


def directories(api: Client) -> dict[str, Json]:
    """Return the domains of the directories by name."""
    return {each["name"]: each for each in domains(api) if servers_of(each)}


@contextmanager
def asking_directory() -> Iterator[None]:
    """Explain Keystone's status 500 for a directory that it cannot reach."""
    try:
        yield
    except Unreachable as error:
        if ": 500 " not in error.message:
            raise
        raise Temporary(extension.NO_DIRECTORY, cure="See: bob directory ls") from None


def _actor(found: Json, kind: str, prefix: str = "") -> Actor:
    state = found.get("enabled", True), found.get("email") or ""
    return Actor(found["id"], prefix + found["name"], kind, found["domain_id"], *state)


def lookup(api: Client, name: str, kind: str = USER) -> Actor | None:
    """Find a user or group by its full name, ignoring case."""
    directory, slash, short = name.partition("/")
    domain = directories(api).get(directory.lower(), {}).get("id") if slash else DEFAULT
    if not (domain and (short := short if slash else name).strip() and is_storable(short)):
        return None
    with asking_directory():
        found = api.listed(IDENTITY, f"/{kind}s", f"{kind}s", name=short, domain_id=domain)
    return _actor(found[0], kind, f"{directory.lower()}/" * bool(slash)) if found else None


def is_storable(text: str) -> bool:
    """Return whether OpenStack's databases, whose UTF-8 has three bytes, can hold a line."""
    return text.isprintable() and max(text, default="") <= "\uffff"


def find(api: Client, name: str, kind: str = USER) -> Actor:
    """Find a user or group, or raise `UsageError`."""
    if found := lookup(api, name, kind):
        return found
    cure = f"Write a directory's {kind} as DIRECTORY/NAME."
    raise UsageError(f"there is no {kind} {name!r}", cure=cure)


def login_name(api: Client, typed: str) -> tuple[str, str]:
    """Return the name and domain id for what a user typed. A local user of that name wins.

    With one directory the bare name suffices. Otherwise it must be named, so that no password is
    sent to the wrong one.
    """
    known = {name: each["id"] for name, each in directories(api).items()}
    if not known or ("/" not in typed and lookup(api, typed)):
        return typed, DEFAULT
    forms = typed.partition("/"), typed.partition("\\"), typed.rpartition("@")[::-1]
    for directory, _, name in forms:
        if name and directory.lower() in known:
            return name, known[directory.lower()]
    return typed, next(iter(known.values())) if len(known) == 1 else DEFAULT


def known(api: Client) -> dict[str, Actor]:
    """Return the local users and groups, and those seen in directories, by id.

    This contacts no directory, so it works while one is down.
    """
    found = [
        _actor(each, kind)
        for kind in (USER, GROUP)
        for each in api.listed(IDENTITY, f"/{kind}s", f"{kind}s", domain_id=DEFAULT)
    ]
    for directory, domain in directories(api).items():
        for ident, kind, name in extension.call(api, "names", domain=domain["id"])["names"]:
            found.append(Actor(ident, f"{directory}/{name}", kind, domain["id"]))
    return {each.id: each for each in found}


def set_flag(api: Client, actor: Actor, role: str, on: bool) -> None:
    """Assign or remove one of the system roles that `keystone_logins` enforces."""
    with asking_directory():
        if on:
            api.ask(
                IDENTITY, "PUT", f"/system{actor.path}/roles/{extension.ensure_role(api, role)}"
            )
        elif ident := extension.role_ids(api).get(role):
            api.delete(IDENTITY, f"/system{actor.path}/roles/{ident}")


def is_enabled(api: Client, user: str) -> bool:
    """Return whether the user with this id exists and may log in."""
    found = api.find(IDENTITY, f"/users/{user}")
    if not (found and found["user"].get("enabled", True)):
        return False
    flags = api.listed(IDENTITY, f"/system/users/{user}/roles", "roles")
    return all(each["name"] != DISABLED for each in flags)


def set_enabled(api: Client, user: Actor, enabled: bool) -> None:
    """Enable a user, or disable them and delete their API tokens."""
    if user.is_local:
        api.ask(IDENTITY, "PATCH", user.path, {"user": {"enabled": enabled}})
    else:
        set_flag(api, user, DISABLED, not enabled)
        if not enabled:  # else enabling the user would revive them
            extension.call(api, "revoke", user=user.id)
    if not enabled:
        revoke_credentials(api, user)


def revoke_credentials(api: Client, user: Actor) -> int:
    """Delete a user's API tokens, EC2 keys, OAuth tokens and trusts; return how many there were."""
    count = 0
    for path, key, query in (
        (f"{user.path}/application_credentials", "application_credentials", {}),
        (f"{user.path}/OS-OAUTH1/access_tokens", "access_tokens", {}),
        ("/credentials", "credentials", {"user_id": user.id, "type": "ec2"}),
        ("/credentials", "credentials", {"user_id": user.id, "type": WIREGUARD}),
        ("/OS-TRUST/trusts", "trusts", {}),
    ):
        for each in api.listed(IDENTITY, path, key, **query):
            if each.get("trustor_user_id", user.id) == user.id:
                api.delete(IDENTITY, f"{path}/{each['id']}")
                count += 1
    return count


def set_password(api: Client, user: Actor, password: str) -> int:
    """Set a local user's password, and revoke whatever was made with the old one."""
    api.ask(IDENTITY, "PATCH", user.path, {"user": {"password": password}})
    return revoke_credentials(api, user)


def change_password(api: Client, user: str, old: str, new: str) -> None:
    """Change a local user's password as they would. Raises `UsageError`."""
    body = {"user": {"original_password": old, "password": new}}
    refusals = HTTPStatus.BAD_REQUEST, HTTPStatus.UNAUTHORIZED
    answer = api.request(IDENTITY, "POST", f"/users/{user}/password", body, accept=refusals)
    if answer.status == HTTPStatus.UNAUTHORIZED:
        raise UsageError("the current password is wrong")
    if answer.status in refusals:
        raise UsageError("Keystone does not accept the new password", cure="Choose another.")


def create(api: Client, name: str, password: str, email: str) -> Actor:
    """Create a local user without a role."""
    new = {"name": name, "password": password, "domain_id": DEFAULT, "email": email}
    return _actor(api.ask(IDENTITY, "POST", "/users", {"user": new})["user"], USER)


def remove(api: Client, user: Actor) -> None:
    """Delete a local user and their keypairs. VMs belong to the project and are kept."""
    owner = {"user_id": user.id}
    for each in api.ask(COMPUTE, "GET", "/os-keypairs", query=owner)["keypairs"]:
        path = f"/os-keypairs/{each['keypair']['name']}"
        api.ask(COMPUTE, "DELETE", path, query=owner, accept=(HTTPStatus.NOT_FOUND,))
    api.delete(IDENTITY, user.path)
