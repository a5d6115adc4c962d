"""Keystone's workers see each other's changes at once, and all others within a bound."""

import re
from importlib import resources

import pytest

from bob.web.logins import CONFIRM_SECONDS
from sidecars.openstack.keystone_cache import LIFETIME, Cache
from sidecars.openstack.keystone_wsgi import with_cache


class Site:
    """A database with one value, and its generation."""

    value, generation, now, reads = b"old", 0, 0.0, 0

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
            return b"".join(with_cache(keystone, cache, self)(request, lambda *_: None))

        return ask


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
def test_only_a_change_empties_the_other_workers_cache(method, path, status, seen):
    site = Site()
    first, second = site.worker(), site.worker()
    assert second() == b"old"
    site.value = b"new"
    first(method, path, status)
    assert second() == seen


def test_a_change_behind_keystones_back_is_seen_after_the_lifetime():
    site = Site()
    ask = site.worker()
    ask()
    site.value, site.now = b"new", LIFETIME - 1
    assert ask() == b"old"
    site.now = LIFETIME
    assert ask() == b"new"


def test_a_health_check_needs_no_database():
    site = Site()
    site.worker()(path="/v3")
    assert site.reads == 0


def test_all_caches_together_last_less_than_a_minute():
    jobs = resources.files("jobs")
    (seconds,) = re.findall(r"token_cache_time = (\d+)", (jobs / "shared/openstack.j2").read_text())
    assert LIFETIME + max(int(seconds), CONFIRM_SECONDS) < 60
    for name in ("barbican", "cinder", "glance", "heat", "ironic", "neutron", "nova", "placement"):
        templates = (jobs / name / "templates").iterdir()
        assert any("openstack.authtoken()" in each.read_text() for each in templates), name
