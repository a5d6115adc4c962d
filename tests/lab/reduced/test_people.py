"""A colleague works with nothing but a clouds.yaml, and sees only that project."""

import json
import os
import subprocess
import sys

from tests.lab import busybox_guest, tiny_guest
from tests.lab.clouds import SMALL
from tests.lab.everyday import MARKS, await_console, run
from tests.lab.harness import LONG

pytestmark = MARKS


class Colleague:
    def __init__(self, cloud, directory, name, *words):
        file = directory / name / ".config/openstack/clouds.yaml"
        file.parent.mkdir(parents=True)
        cloud.bob("user", "add", name, "--file", str(file), *words)
        assert file.stat().st_mode & 0o077 == 0
        self.environment = {"HOME": str(directory / name), "PATH": os.environ["PATH"]}

    def python(self, *words, code=0):
        done = subprocess.run(
            [sys.executable, *words], env=self.environment, capture_output=True, text=True,
            stdin=subprocess.DEVNULL, timeout=3 * LONG,
        )  # fmt: skip
        assert done.returncode == code, done.stderr
        return done.stderr if code else done.stdout

    def bob(self, *words, code=0):
        return self.python("-m", "bob", *words, code=code)

    def vms(self):
        return json.loads(self.bob("vm", "ls", "-o", "json"))["machines"]


def test_a_member_of_one_project_cannot_see_another(cloud, key, tmp_path):
    quota = "--cores", "2", "--memory", "8GB", "--disk", "40GB"
    cloud.bob("project", "add", "a", "--department", "Research", *quota)
    first = Colleague(cloud, tmp_path, "user-a", "--project", "a")
    second = Colleague(cloud, tmp_path, "user-b", "--project", "b")
    (tmp_path / "own.vhdx").write_bytes(tiny_guest.disk("vhdx"))

    assert "is reachable at" in first.bob("launch", "private", *SMALL)
    assert first.bob("vm", "ssh", "private", "--", "hostname") == "private\n"
    cloud.bob("vm", "disk", "add", "private", "1")
    first.bob("vm", "snapshot", "private", "first")
    assert "quota is 2 cores" in first.bob("launch", "--cores", "2", code=1)
    assert "quota is 40 GiB" in first.bob("vm", "disk", "add", "private", "37", code=1)
    assert "only the operator" in first.bob("vm", "move", "private", code=2)
    first.bob("vm", "stop", "private")
    first.bob("vm", "rollback", "private", "--yes")

    second.bob("vm", "import", str(tmp_path / "own.vhdx"))
    second.bob("vm", "clone", "own", "twin")
    second.bob("launch", "cd", "--iso", str(busybox_guest.iso(tmp_path)))
    await_console(cloud, second.vms()[0], "ready:")
    second.bob("vm", "rm", "cd", "twin", "--yes")
    (vm,) = first.vms()
    assert [each["name"] for each in second.vms()] == ["own"]
    assert "there is no VM" in second.bob("vm", "rm", vm["id"], "--yes", code=2)
    assert "private" not in second.bob("images", "ls")
    stock = f"import openstack; api = openstack.connect({cloud.lab.sandbox.name!r}); "
    paths = f"/servers/{vm['id']}", "/servers?all_tenants=1", "/servers"
    codes = second.python("-c", f"{stock}print(*(api.compute.get(p).status_code for p in {paths}))")
    assert codes.split() == ["404", "403", "200"]

    projects = {each["name"]: each for each in cloud.asked("project", "ls")["projects"]}
    assert (projects["a"]["department"], projects["b"]["used"]["addresses"]) == ("Research", 1)
    assert [e["name"] for e in cloud.asked("user", "ls")["users"]] == ["admin", "user-a", "user-b"]
    cloud.bob("user", "password", "user-b", "--file", str(tmp_path / "new.yaml"), "--yes")
    assert "rejected the login" in second.bob("vm", "stop", "own", code=1)
    assert "rejected the login" in second.bob("vm", "ls", code=1)
    assert "own" in second.bob("vm", "ls", "--cluster", str(tmp_path / "new.yaml"))

    assert "still has VMs (1)" in run(cloud, "project", "rm", "a", "--yes").stderr
    for name in "ab":
        cloud.bob("project", "rm", name, "--yes", "--accept", "data-loss")
        cloud.bob("user", "rm", f"user-{name}", "--yes")
    neutron = cloud.openstack().network
    left = *neutron.networks(), *neutron.routers(), *neutron.ips(), *neutron.security_groups()
    assert not {each.project_id for each in left} & {projects[name]["id"] for name in "ab"}
