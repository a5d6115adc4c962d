"""Keystone's workers see each other's changes at once, and all others within a bound."""

import re
from importlib import resources
from unittest.mock import Mock

import pytest

from bob.web.logins import CONFIRM_SECONDS
from sidecars.openstack.keystone_cache import CHECK_SECONDS, MAX_ENTRIES, Cache
from sidecars.openstack.keystone_wsgi import with_cache


class Site:
    """A database with one value, and its generation."""

    value, generation, now, reads = b"old", 0, 0.0, 0

    def __init__(self, keys):
        self.identity = Mock(driver="sql", domain_specific_drivers_enabled=False)
        self.fernet_tokens = Mock(key_repository=keys)
        self.checksums = Mock(return_value=1)

    def read(self):
        self.reads += 1
        return self.generation

    def advance(self):
        self.generation += 1

    def worker(self):
        cache = Cache(lambda: self.now)

        def keystone(request, start):
            start(f"{request['status']} X", [])
            return [cache.entries.setdefault("value", self.value)]

        def ask(method="GET", path="/v3/auth/tokens", status=200):
            request = {"REQUEST_METHOD": method, "PATH_INFO": path, "status": status}
            return b"".join(with_cache(keystone, cache, self, self)(request, lambda *_: None))

        return ask


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


@pytest.mark.parametrize(
    ("method", "path", "status", "seen"),
    [
        ("DELETE", "/v3/users/1", 204, b"new"),
        ("DELETE", "/v3/auth/tokens", 204, b"new"),
        ("POST", "/v3/users/1/password", 500, b"new"),
        ("POST", "/v3/auth/tokens", 201, b"old"),
        ("DELETE", "/v3/users/1", 401, b"old"),
        ("GET", "/v3/users", 200, b"old"),
    ],
)
def test_only_a_change_empties_the_other_workers_cache(site, method, path, status, seen):
    first, second = site.worker(), site.worker()
    assert second() == b"old"
    site.value = b"new"
    first(method, path, status)
    assert second() == seen


@pytest.mark.parametrize("place", ["database", "keys", "directory", "nowhere"])
def test_a_change_that_bypasses_keystone_is_seen_at_the_next_check(site, tmp_path, place):
    site.identity.domain_specific_drivers_enabled = place == "directory"
    ask = site.worker()
    ask()
    site.checksums.return_value += place == "database"
    if place == "keys":
        (tmp_path / "0").write_text("rotated")
    site.value, site.now = b"new", CHECK_SECONDS - 1
    assert ask() == b"old"
    site.now = CHECK_SECONDS
    assert ask() == (b"old" if place == "nowhere" else b"new")


def test_its_size_is_bounded():
    cache = Cache()
    for token in range(2 * MAX_ENTRIES):
        cache.entries[str(token)] = b""
        cache.validate(1, lambda: 1)
    assert 0 < len(cache.entries) <= MAX_ENTRIES


def test_a_health_check_needs_no_database(site):
    site.worker()(path="/v3")
    assert site.reads == 0


def test_all_caches_together_last_less_than_a_minute():
    jobs = resources.files("jobs")
    (seconds,) = re.findall(r"token_cache_time = (\d+)", (jobs / "shared/openstack.j2").read_text())
    assert CHECK_SECONDS + max(int(seconds), CONFIRM_SECONDS) < 60
    for name in ("barbican", "cinder", "glance", "heat", "ironic", "neutron", "nova", "placement"):
        templates = (jobs / name / "templates").iterdir()
        assert any("openstack.authtoken()" in each.read_text() for each in templates), name
