"""The cluster's side of tunnels: its authorized managers, and the status of each tunnel."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass

from bob.clients.consul import Consul
from bob.clients.nomad import Variables
from bob.errors import Permanent, UsageError
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import known_secrets, reveal, set_secret
from bob.state.status.snapshot import lost_nodes
from bob.tunnels.manager_host import key_pair
from bob.waiting import Deadline, sleep
from tunnel.invitation import Invitation, Unreadable, read
from tunnel.ssh import Manager, load_managers

SERVICE, SECRET = "tunnel", "managers"
STANDS_SECONDS = 90.0
SETTLE_SECONDS = 8.0  # earlier status may still refer to a previous invitation
LOOK_SECONDS = 0.5
FINAL = ("host key", "login")  # failures that retrying cannot fix


@dataclass(frozen=True)
class Way:
    """The status of one manager's tunnel, as reported by `node`, its holder ("" if none)."""

    label: str
    public: str
    node: str
    stands: bool
    said: str

    @property
    def part(self) -> str:
        """The component that has failed."""
        return self.said.partition(":")[0]


def parse(text: str) -> Invitation:
    """Parse a pasted invitation. Raises `UsageError`."""
    try:
        return read(text)
    except Unreadable as error:
        raise UsageError(
            f"invalid invitation: {error}",
            cure="Copy the whole output of `bob tunnel invite NAME` on the manager's host.",
        ) from None


class Managers:
    """The managers that may reach the cluster, stored in a secret that the service reloads."""

    def __init__(self, catalogue: Catalogue, variables: Variables) -> None:
        self._service = catalogue.service(SERVICE)
        self._variables = variables

    def all(self) -> dict[str, Manager]:
        """Return the managers by label."""
        if SECRET not in known_secrets(self._variables, self._service):
            return {}
        try:
            return load_managers(reveal(self._variables, self._service, SECRET))
        except ValueError as error:
            raise Permanent(
                str(error),
                cure="To remove all managers: bob config set tunnel --secret managers, and type []",
            ) from None

    def add(self, invitation: Invitation) -> Manager:
        """Accept an invitation; a cluster that joins again keeps its key."""
        known = self.all()
        login = key_pair(invitation.login)
        made = Manager(invitation, key_pair(), login)
        if (before := known.get(made.label)) and before.invitation.name == invitation.name:
            made = Manager(invitation, before.key, login)
        self._store({**known, made.label: made})
        return made

    def find(self, label: str) -> Manager:
        """Return a manager; "" is the only one. Raises `UsageError` if it is unknown."""
        known = self.all()
        if not label and len(known) == 1:
            (label,) = known
        if label not in known:
            raise UsageError(
                f"this cluster has no manager {label!r}" if label else "name one joined manager",
                cure=f"Available: {', '.join(sorted(known)) or 'none'}.",
            )
        return known[label]

    def remove(self, label: str) -> Manager:
        """Remove a manager and return it. Raises `UsageError` if it is unknown."""
        gone = self.find(label)
        self._store({name: each for name, each in self.all().items() if name != gone.label})
        return gone

    def _store(self, managers: dict[str, Manager]) -> None:
        text = json.dumps([one.dump() for one in managers.values()], separators=(",", ":"))
        set_secret(self._variables, self._service, SECRET, text)


def ways(consul: Consul, managers: dict[str, Manager]) -> tuple[Way, ...]:
    """Return the status of each manager's tunnel."""
    every = consul.catalog.checks()
    lost = lost_nodes(every)  # their checks still show stale output
    # A former holder's check may be left after a power loss. The last of each service wins.
    ranked = sorted(every, key=lambda check: (check.passing, not check.critical))
    checks = {check.service_name: check for check in ranked if check.node not in lost}
    found = []
    for label, manager in sorted(managers.items()):
        check = checks.get(manager.service)
        node, said = (check.node, check.output) if check else ("", "no node holds the tunnel yet")
        stands = bool(check and check.passing)
        found.append(Way(label, manager.invitation.public, node, stands, said.strip()))
    return tuple(found)


def await_way(consul: Consul, manager: Manager, say: Callable[[str], None]) -> Way:
    """Wait until the tunnel carries requests. Raises `Permanent` naming the failed component."""
    limit = Deadline(STANDS_SECONDS)
    while True:
        (way,) = ways(consul, {manager.label: manager})
        if way.stands:
            return way
        what, _, cure = way.said.partition("\n")
        settled = limit.left() < STANDS_SECONDS - SETTLE_SECONDS
        if (way.part in FINAL and settled) or limit.passed():
            raise Permanent(f"no connection from {manager.invitation.address}: {what}", cure=cure)
        say(what)
        sleep(LOOK_SECONDS)
