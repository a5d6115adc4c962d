"""Names of new VMs."""

from __future__ import annotations

import re
import unicodedata

from bob.errors import UsageError

NAME = re.compile(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?")
# Letters that Unicode does not decompose.
LATIN = str.maketrans(
    {"æ": "ae", "œ": "oe", "ø": "o", "ł": "l", "đ": "d", "ð": "d", "þ": "th", "\u0131": "i"}
)


def vm_name(text: str) -> str:
    """Derive a VM name, e.g. web-server-1 from "Web Server (1)". Raises `UsageError`."""
    letters = unicodedata.normalize("NFKD", text.casefold()).translate(LATIN)
    plain = "".join(each for each in letters if not unicodedata.combining(each))
    name = re.sub(r"[^a-z0-9]+", "-", plain.lower()).strip("-")
    if not name or (any(map(str.isalpha, text)) and not any(map(str.isalpha, name))):
        raise UsageError(f"the name {text!r} has no Latin letters", cure="Choose one with --name.")
    return (name if name[:1].isalpha() else f"vm-{name}")[:63].strip("-")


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
