import threading

import pytest

from bob.web import source
from tests.fakes.fleet import Fleet, link, serving
from tests.web import Script


@pytest.fixture
def fleet():
    return Fleet()


@pytest.fixture
def place(fleet, tmp_path):
    with serving(fleet, tmp_path) as found:
        yield found


@pytest.fixture(autouse=True)
def no_thread_left(monkeypatch):
    yield
    monkeypatch.setattr(source, "IDLE_SECONDS", 0)
    for each in threading.enumerate():
        if each.name.startswith(source.THREAD):
            each.join(30)


@pytest.fixture
def admin(place):
    return Script(*place, code=link())


@pytest.fixture
def alpha(place):
    return Script(*place, user="alpha", password="alpha")


@pytest.fixture
def vm(fleet):
    """One of the project alpha."""
    return fleet.openstack.servers[0]


@pytest.fixture
def having(place):
    """Log in with a role in the project alpha."""
    return lambda role: Script(*place, user=f"alpha.{role}", password="alpha")
