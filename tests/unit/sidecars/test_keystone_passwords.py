"""Which password checks a Keystone worker remembers."""

from unittest.mock import Mock

import pytest

from sidecars.openstack.keystone_passwords import MAX_ENTRIES, MIN_LENGTH, memoized

LONG = "x" * MIN_LENGTH


@pytest.fixture
def bcrypt():
    return Mock(side_effect=lambda password, hashed: hashed == f"hash of {password}")


@pytest.mark.parametrize(("password", "checks"), [(LONG, 1), (LONG[1:], 3), (None, 3)])
def test_only_a_long_password_is_checked_once(bcrypt, password, checks):
    check = memoized(bcrypt)
    assert all(check(password, f"hash of {password}") for _ in range(3))
    assert bcrypt.call_count == checks


@pytest.mark.parametrize("pair", [(LONG, "a new hash"), (LONG + "\ud800", f"hash of {LONG}")])
def test_a_replaced_or_wrong_password_fails_at_full_cost(bcrypt, pair):
    check = memoized(bcrypt)
    assert check(LONG, f"hash of {LONG}")
    assert [check(*pair), check(*pair), bcrypt.call_count] == [False, False, 3]


def test_the_memory_is_bounded(bcrypt):
    check = memoized(bcrypt)
    for number in (*range(MAX_ENTRIES + 1), 0):
        assert check(f"{LONG}{number}", f"hash of {LONG}{number}")
    assert bcrypt.call_count == MAX_ENTRIES + 2
