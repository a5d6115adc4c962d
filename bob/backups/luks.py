"""Keeps an encrypted volume's passphrase in its backup, since Cinder deletes it with the volume."""

from __future__ import annotations

import os
from collections.abc import Iterable

from bob.backups.processes import Command
from bob.backups.rbd import SECONDS, Rbd
from bob.clients.openstack import KEY_MANAGER, VOLUME, Client, Json
from bob.errors import Permanent

PASSPHRASE = "passphrase"  # noqa: S105 - a key of a volume's description
# The new passphrase is added before the old one is removed, so this can be repeated.
REKEY = """\
set -e
luks() { "$@" --object secret,id=old,file=<(printf %s "$OLD") \
  --object secret,id=new,file=<(printf %s "$NEW") --image-opts "driver=luks,key-secret=$with,$0"; }
with=new luks qemu-io -r -c quit 2>/dev/null ||
  with=old luks qemu-img amend -o state=active,new-secret=new,iter-time=100
if with=old luks qemu-io -r -c quit 2>/dev/null; then
  with=new luks qemu-img amend -o state=inactive,old-secret=old
fi
"""


def passphrase(api: Client, volume: Json) -> str:
    """Fetch a volume's passphrase. It is "" if Barbican has an earlier Bob's policy."""
    key = api.ask(VOLUME, "GET", f"/volumes/{volume['id']}/encryption")["encryption_key_id"]
    got = api.request(KEY_MANAGER, "GET", f"/secrets/{key}/payload", accept=(403,))
    return got.body.hex() if got.status == 200 else ""


def add_passphrases(api: Client, volumes: Iterable[Json]) -> None:
    """Add its passphrase to the description of each encrypted volume."""
    for each in (volume for volume in volumes if volume.get("encrypted")):
        each[PASSPHRASE] = passphrase(api, each)


def is_bound(volume: Json) -> bool:
    """Return whether a backup opens only with the key that Barbican has for this very volume."""
    return bool(volume.get("encrypted")) and not volume.get(PASSPHRASE)


def check(old: Json, new: Json) -> None:
    """Raise `Permanent` unless both volumes are encrypted, or neither."""
    if bool(old.get("encrypted")) != bool(new.get("encrypted")):
        raise Permanent(f"only one of the volume {new['id']} and its backup is encrypted")


def adapt(api: Client, rbd: Rbd, image: str, old: Json, new: Json) -> None:
    """Make the copy of the volume `old` open with the key of the volume `new`."""
    check(old, new)
    if old.get(PASSPHRASE) and rbd.exists(image):
        if not (wanted := passphrase(api, new)):
            raise Permanent("Barbican refuses the volume's key: bob deploy encryption")
        if wanted != old[PASSPHRASE]:
            pool, _, name = image.partition("/")
            secrets = {**(rbd.environment or os.environ), "OLD": old[PASSPHRASE], "NEW": wanted}
            argv = "bash", "-c", REKEY, f"file.driver=rbd,file.pool={pool},file.image={name}"
            rbd.runner.run(Command(argv, Permanent, secrets), SECONDS)
