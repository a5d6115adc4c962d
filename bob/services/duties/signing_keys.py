"""Rotates Keystone's Fernet keys monthly without invalidating any token.

Keystone signs with the highest-numbered key and accepts tokens from all keys. Each step changes one
key, so that instances that lag a step behind still accept what the others sign. Between rotations
`fernet_0` is the next key, `fernet_1` the older key and `fernet_2` the signing key.

1. Copy `fernet_2` to `fernet_1`. The older key's tokens expired long ago.
2. Copy `fernet_0` to `fernet_2`. The next key now signs.
3. Generate a new `fernet_0`.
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
PERIOD = 30 * 86400.0  # exceeds the maximum token lifetime of one week
STEP_SECONDS = 3600.0  # ample time for every instance to pick up a key


def step(keys: Mapping[str, str], new: str) -> tuple[str, str]:
    """Return the key to change next, and its new value. Pure."""
    if keys[NEXT] == keys[SIGNING]:
        return NEXT, new
    if keys[OLDER] == keys[SIGNING]:
        return SIGNING, keys[NEXT]
    return OLDER, keys[SIGNING]


def rotate(context: LeaderContext, catalogue: Catalogue) -> None:
    """Perform the rotation step that is due.

    The next step is scheduled first, because an early step could invalidate tokens while a late one
    is harmless.
    """
    service = catalogue.service(SERVICE)
    found = context.nomad.variables.get(own(SERVICE))
    if found is None or not {NEXT, OLDER, SIGNING} <= found.items.keys():
        return  # Keystone is still being deployed
    name, value = step(found.items, made_up(service.secrets[NEXT]))
    wait_until(context, context.view().now + (PERIOD if name == NEXT else STEP_SECONDS))
    set_secret(context.nomad.variables, service, name, value)


def wait_until(context: LeaderContext, due: float) -> None:
    """Record when the next step is due (Unix time)."""
    change_spec(
        context.records, SERVICE, lambda spec: spec.model_copy(update={"keys_due": round(due)})
    )


class SigningKeys:
    """Schedules and runs the steps of the key rotation."""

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
