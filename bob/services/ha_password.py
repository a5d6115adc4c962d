"""Propagates a new Keystone admin password to compute HA."""

from __future__ import annotations

import json

from bob.keys import HA_NOVA_LOGIN_KEY
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import reveal
from bob.services.openstack import INSIDE, INSIDE_PLAIN
from bob.services.tls.endpoint import KEYSTONE, public_url
from bob.waiting import Deadline

PARAMETER = "admin_password"


def changes_admin_password(request: Request) -> bool:
    """Return whether a configure request changes Keystone's admin password."""
    return request.target == KEYSTONE and PARAMETER in (request.params.get("secrets") or ())


class UpdateHaPassword(Step[OperationContext]):
    """Updates compute HA's login, unless it is for another user or another Keystone."""

    name = "ha-password"
    title = "Give compute HA the new password"

    def __init__(self, catalogue: Catalogue) -> None:
        self._keystone = catalogue.service(KEYSTONE)

    def probe(self, context: OperationContext) -> Probe:
        return needed("it has the old one") if self._updated(context) else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if login := self._updated(context):
            context.records.put(HA_NOVA_LOGIN_KEY, json.dumps(login, indent=2))

    def _updated(self, context: OperationContext) -> dict[str, str] | None:
        entry = context.consul.kv.get(HA_NOVA_LOGIN_KEY)
        login: dict[str, str] = entry.json() if entry else {}
        user = login.get("username"), login.get("user_domain", "default").lower()
        if user != ("admin", "default"):
            return None
        url = login["auth_url"]
        if url not in (INSIDE, INSIDE_PLAIN) and not url.startswith(
            f"{public_url(context.consul)}/"
        ):
            return None
        password = reveal(context.nomad.variables, self._keystone, PARAMETER)
        return login | {"password": password} if login["password"] != password else None
