"""The keys that sign Keystone's tokens are replaced every month, and no token ends with them.

Keystone signs with the key of the highest number and takes tokens of all keys. Each step changes
one of them: instances that do not have it yet still take what the others sign.

    fernet_0   fernet_1   fernet_2
    next       older      signing
    next       signing    signing      the older key goes; its tokens ended long ago
    next       signing    next         the next key signs
    another    signing    next         and another one will be the next
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.catalogue.render import own
from bob.services.configuration.store import made_up, set_secret
from bob.services.specs import change_spec, parse_spec
from bob.state.view import ClusterView

SERVICE = "keystone"
NEXT, OLDER, SIGNING = "fernet_0", "fernet_1", "fernet_2"
SCOPES = ("cluster", f"service/{SERVICE}")
INTERVAL = 600.0
PERIOD = 30 * 86400.0  # longer than a token can live, which is a week
STEP_SECONDS = 3600.0  # every instance has read a key long before


def step(keys: Mapping[str, str], new: str) -> tuple[str, str]:
    """Which key is to change, and into what. Pure."""
    if keys[NEXT] == keys[SIGNING]:
        return NEXT, new
    if keys[OLDER] == keys[SIGNING]:
        return SIGNING, keys[NEXT]
    return OLDER, keys[SIGNING]


def rotate(context: LeaderContext, catalogue: Catalogue) -> None:
    """Take the step that is due. The time of the following one is written first: one that is taken
    too early could end tokens, one that is late ends none."""
    service = catalogue.service(SERVICE)
    found = context.nomad.variables.get(own(SERVICE))
    if found is None or not {NEXT, OLDER, SIGNING} <= found.items.keys():
        return  # it is being deployed
    name, value = step(found.items, made_up(service.secrets[NEXT]))
    wait_until(context, context.view().now + (PERIOD if name == NEXT else STEP_SECONDS))
    set_secret(context.nomad.variables, service, name, value)


def wait_until(context: LeaderContext, due: float) -> None:
    """Write down when the next step is due, in Unix time."""
    change_spec(
        context.records, SERVICE, lambda spec: spec.model_copy(update={"keys_due": round(due)})
    )


class SigningKeys:
    """See the module."""

    name = "signing-keys"
    interval = INTERVAL

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        document = view.services.get(SERVICE)
        if document is None or any(scope in view.held for scope in SCOPES):
            return ()
        due = parse_spec(document).keys_due
        if due is None:
            note = partial(wait_until, due=view.now + PERIOD)
            return (Do("schedule Keystone's next key rotation", note),)
        if view.now < due:
            return ()
        return (Do("rotate a Keystone key", partial(rotate, catalogue=self._catalogue)),)


DUTY = SigningKeys(own_catalogue())
