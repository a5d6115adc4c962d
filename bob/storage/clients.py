"""The steps that create Ceph's users, and hand their keys to the services."""

from __future__ import annotations

from collections.abc import Mapping

from bob.clients.ceph import Ask
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.catalogue.render import given
from bob.services.configuration.store import keep_items
from bob.storage import files, optional, record
from bob.storage.record import Storage
from bob.waiting import Deadline
from computeha import ceph as compute_ha


def users(storage: Storage) -> dict[str, Mapping[str, str]]:
    """Return the caps of each user. Pure."""
    found = {each: files.CAPS[each] for each in (*files.CLIENTS.values(), compute_ha.USER)}
    tiers = sorted(name for name, each in storage.pools.items() if each.application == "rbd")
    found[files.CLIENTS["compute"]] = files.nova_caps(*tiers)
    for each in optional.of(storage).values():
        found |= {**each.users, **each.others}
    return found


def granting(user: str, key: str, caps: Mapping[str, str]) -> Ask:
    """Return the command that creates a user, or replaces its key and caps."""
    quoted = {f"caps {daemon}": f'"{words}"' for daemon, words in caps.items()}
    return Ask("auth import", data=files.ini({user: {"key": key, **quoted}}))


class Capabilities(Step[OperationContext]):
    """Create missing users, and update the caps of the others, whose keys stay."""

    name = "caps"
    title = "Set the caps of Ceph's clients"

    def probe(self, context: OperationContext) -> Probe:
        known, wanted = _known(context), users(record.read(context))
        stale = [user for user, caps in wanted.items() if known.get(user) != caps]
        return needed(f"{', '.join(stale)} differs") if stale else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        ceph, known = record.ceph(context), _known(context)
        for user, caps in users(record.read(context)).items():
            if user not in known:
                ceph.ask(granting(user, record.keys_of(context, [user])[user], caps))
            elif known[user] != caps:
                words = [word for pair in caps.items() for word in pair]
                ceph.ask(Ask("auth caps", {"entity": user, "caps": words}))


def _known(context: OperationContext) -> dict[str, Mapping[str, str]]:
    return {e["entity"]: e["caps"] for e in record.ceph(context).get("auth ls")["auth_dump"]}


class Clients(Step[OperationContext]):
    """Give each service its Ceph configuration in a Nomad variable that only it can read."""

    name = "clients"
    title = "Configure Glance, Cinder and Nova for Ceph"

    def probe(self, context: OperationContext) -> Probe:
        for service, text in self._wanted(context).items():
            known = context.nomad.variables.get(given(service))
            if known is None or known.items.get(files.CLIENT_ITEM) != text:
                return needed(f"{service} is not configured")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for service, text in self._wanted(context).items():
            keep_items(context.nomad.variables, given(service), {files.CLIENT_ITEM: text})

    def _wanted(self, context: OperationContext) -> dict[str, str]:
        known, keys = record.read(context), record.keys_of(context, files.CLIENTS.values())
        found = {name: files.client_config(known, keys[e]) for name, e in files.CLIENTS.items()}
        for name, each in optional.of(known).items():  # these also read the host's ceph.conf
            own = record.keys_of(context, each.users)
            found[name] = files.ini({user: {"key": key} for user, key in own.items()})
        return found
