"""Names of new VMs."""

from __future__ import annotations

import re

from bob.errors import UsageError

NAME = re.compile(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?")


def free_names(name: str, count: int, taken: set[str]) -> tuple[str, ...]:
    """Return `count` unused VM names. Raises `UsageError`.

    `name` is numbered if there are several VMs. Without a name, the result is vm1, vm2 and so on.
    """
    if name and not NAME.fullmatch(name):
        raise UsageError(
            f"{name!r} is not a valid VM name",
            cure="Use lowercase letters, digits and hyphens, like web-1.",
        )
    if name and count == 1:
        if name in taken:
            raise UsageError(f"the VM {name} already exists", cure=f"See: bob vm show {name}")
        return (name,)
    found: list[str] = []
    number = 1
    while len(found) < count:
        candidate = f"{name or 'vm'}{number}"
        if candidate not in taken:
            found.append(candidate)
        number += 1
    return tuple(found)
