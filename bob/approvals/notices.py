"""Messages to people, queued in Consul until `bob.governance.mail` has sent them."""

from __future__ import annotations

from pydantic import BaseModel

from bob.clients.consul import Txn
from bob.identity.roles import Role
from bob.keys import DUE_NOTICES
from bob.operations.record import new_id


class Notice(BaseModel, frozen=True):
    """A message about a console `page`, to one `user` or the holders of a `role` in `scope`.

    `but` is a user who does not get it. With `operators`, the alert targets get it too. `sent`
    lists the addresses and targets that have it.
    """

    title: str
    body: str
    page: str
    user: str = ""
    role: Role | None = None
    scope: str = ""
    but: str = ""
    operators: bool = False
    sent: frozenset[str] = frozenset()


def queue(txn: Txn, notice: Notice) -> Txn:
    """Add a notice to the transaction that makes it true."""
    return txn.set(DUE_NOTICES + new_id(), notice.model_dump_json())
