"""This machine's apt plans an installation from a bundle's index. Nothing is installed."""

from types import SimpleNamespace

import pytest

from bob.clients.ssh import Result
from bob.machine.programs import attempt, run
from bob.offline.debs import write_repository
from bob.provision.host.packages import NotInstallable, offer

CONTROL = (
    "Package: {}\nVersion: 1:1+a~b\nArchitecture: all\nMaintainer: bob\n"
    "Depends: {}\nDescription: x\n"
)
PACKAGES = {"bob-tool": "bob-library", "bob-library": "dpkg", "bob-outdated": "dpkg (= 1)"}


def shell(script, **_):
    ended = attempt("sh", "-s", text=script)
    return Result(ended.code, ended.output, ended.errors)


HOST = SimpleNamespace(name="n1", run=shell)


@pytest.fixture
def index(tmp_path, monkeypatch):
    (config := tmp_path / "apt.conf").write_text(f'Dir::Etc "{tmp_path}";')  # no sources
    monkeypatch.setenv("APT_CONFIG", str(config))
    for name, depends in PACKAGES.items():
        (tmp_path / name / "DEBIAN").mkdir(parents=True)
        (tmp_path / name / "DEBIAN/control").write_text(CONTROL.format(name, depends))
        run("dpkg-deb", "--build", name, f"{name}_1%3a1+a~b_all.deb", cwd=tmp_path)
    write_repository(sorted(tmp_path.glob("*.deb")), tmp_path / "repository")
    return (tmp_path / "repository/Packages").read_bytes()


def test_a_package_comes_with_its_dependencies(index):
    found = offer(HOST, ["bob-tool"], index)
    assert (sorted(found.packages), found.mirrors) == (["bob-library", "bob-tool"], ("the bundle",))


def test_a_bundle_that_is_older_than_the_host_is_named_as_the_cause(index):
    with pytest.raises(NotInstallable, match=r"neither the bundle nor a mirror.*dpkg \(= 1\)"):
        offer(HOST, ["bob-outdated"], index)
