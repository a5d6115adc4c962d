"""Lets a Keystone worker verify a generated password with bcrypt only once.

Every process of every service logs in, and bcrypt takes a quarter of a second each time. A match of
a password and a stored hash holds forever, so nothing has to be invalidated.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable

MIN_LENGTH = 32  # a shorter one might be guessed from its SHA-256 in a memory dump
MAX_ENTRIES = 1000

Check = Callable[[object, str], bool]


def memoized(check: Check) -> Check:
    """Wrap Keystone's `check_password`. A wrong password always costs the full check."""
    matches: set[bytes] = set()

    def checking(password: object, hashed: str) -> bool:
        if not isinstance(password, str) or len(password) < MIN_LENGTH:
            return check(password, hashed)
        pair = hashlib.sha256(ascii((hashed, password)).encode()).digest()
        if pair not in matches:
            if not check(password, hashed):
                return False
            if len(matches) >= MAX_ENTRIES:
                matches.clear()
            matches.add(pair)
        return True

    return checking


def install() -> None:
    """Patch Keystone. Call this after loading it."""
    from keystone.common import password_hashing

    password_hashing.check_password = memoized(password_hashing.check_password)
