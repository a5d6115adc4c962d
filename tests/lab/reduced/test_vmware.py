"""Every action on a vCenter, against govmomi's simulator with 1,000 VMs."""

import json

import pytest

from bob.diskimages.vcenter import read
from bob.vmware import sense
from bob.vmware.records import Registration
from tests.contract.diskimages.simulator import PASSWORD, vcsim
from tests.lab import console, day_two, tiny_guest
from tests.lab.everyday import MARKS, run
from tests.web import CSS, browsing

pytestmark = MARKS
SOURCES = [f"DC0_H0_VM{number}" for number in range(100, 104)]


@pytest.fixture(scope="module")
def vcenter(cloud, tmp_path_factory):
    home, address = tmp_path_factory.mktemp("vcsim"), cloud.lab.sandbox.layout.machine_address
    (home / "disk.raw").write_bytes(tiny_guest.disk())
    with vcsim(home, home / "disk.raw", 1000, address, SOURCES) as (url, thumbprint):
        words = "vmware", "register", "old", url
        assert thumbprint in run(cloud, *words, text=PASSWORD).stderr
        assert "rejected" in run(cloud, *words, "--thumbprint", thumbprint, text="wrong").stderr
        assert "no vCenter" in run(cloud, "vmware", "ls").stderr
        assert run(cloud, *words, "--thumbprint", thumbprint, text=PASSWORD).returncode == 0
        yield Registration("old", url, PASSWORD, thumbprint)
        cloud.bob("vmware", "unregister", "old", "--yes")


def listed(cloud, *words):
    return cloud.asked("vmware", "ls", *words)["vmware_objects"]


def test_the_life_of_a_vm(cloud, vcenter):
    name = "Büro <b>1"

    def after(verb, *words):
        cloud.bob("vmware", verb, name, *words, "--yes")
        return cloud.asked("vmware", "show", name)

    assert len(listed(cloud, "--kind", "vm")) == 1000
    assert [each["kind"] for each in listed(cloud, "dc0/HOST/dc0_c0")] == ["cluster"] + ["host"] * 3
    made = after("create", "DC0_C0_H0", "--cores", "2", "--memory", "1GB")
    assert (made["state"], made["cores"], made["memory"]) == ("stopped", 2, 1024)
    assert f"vmId={made['id']}&" in made["web_console"]
    assert after("start")["state"] == "running"
    assert "not powered off" in " ".join(run(cloud, "vmware", "rm", name, "--yes").stderr.split())
    assert after("restart", "--hard")["state"] == "running"
    assert after("migrate", "DC0_C0_H2")["host"] == "DC0_C0_H2"
    assert after("suspend")["state"] == "suspended"
    assert after("start")["state"] == "running"
    assert after("stop")["state"] == "stopped"
    after("snapshot", "first")
    first, _ = after("snapshot", "second")["snapshots"]
    after("revert", "first")
    with vcenter.connect() as server:
        (vm,) = (each.managed for each in server.entries() if each.path.endswith(name))
        assert read(vm, "snapshot").currentSnapshot._moId == first["id"]
    assert after("delete-snapshot", "second")["snapshots"] == [first]
    cloud.bob("vmware", "create", "Büro 2", "DC0_C0", "--template", name)
    assert len(listed(cloud, "büro")) == 2
    for each in (name, "Büro 2"):
        cloud.bob("vmware", "rm", each, "--yes")
    assert listed(cloud, "büro") == []


def test_an_import_resumes_after_a_crash_and_leaves_its_sources(cloud, vcenter):
    report = run(cloud, "vmware", "import", *SOURCES, "--yes", "-o", "json")
    obstacles = str(json.loads(report.stdout)["vmware_imports"][0]["obstacles"])
    assert report.returncode == 3
    assert "is running" in obstacles
    assert "DC0_DVPG0" in obstacles

    for each in SOURCES[:3]:
        cloud.bob("vmware", "stop", each, "--yes")
    with vcenter.connect() as server:
        before = sense.inventory(server)
    words = "vmware", "import", "DC0_H0_VM10[0-29]", "--map", "DC0_DVPG0=lan"
    cloud.bob(*words, "--skip-blocked", "--yes", "--detach", code=8)
    operation = day_two.await_said(cloud.lab, "dc0-h0-vm101: ")
    cloud.lab.on(day_two.leader(cloud.lab), "systemctl kill -s KILL bob-agent")
    cloud.bob("op", "watch", operation)

    made = [
        (e["name"], e["state"]) for e in cloud.asked("vm", "ls")["machines"] if "dc0" in e["name"]
    ]
    assert made == [(f"dc0-h0-vm{number}", "runs") for number in (100, 101, 102)]
    again = cloud.asked(*words, "--skip-blocked")["vmware_imports"]
    assert [each["state"] for each in again] == ["imported"] * 3 + ["blocked"]
    assert not [e for e in cloud.openstack().image.images() if e.name.startswith("import of")]
    with vcenter.connect() as server:
        assert sense.inventory(server) == before


def test_the_console(cloud, company, vcenter, tmp_path):
    web = console.find(cloud.lab)
    with browsing(tmp_path / "profile", web["urls"]) as browser:
        browser.log_in(web["link"])
        browser.go("vmware")
        browser.fill(CSS, "[name=q]", "dc0_h0_vm10")
        browser.shows(SOURCES[3])
        browser.inspect("vmware")
        browser.press(SOURCES[3])
        browser.shows("trial", "Console")
        browser.inspect("vmware-vm")
        browser.press("Shut down")
        browser.submit(f"bob vmware stop {SOURCES[3]}")
        browser.shows("stopped")
        browser.press("Plan its import")
        browser.shows("blocked")
        browser.fill(CSS, "[name=map]", "*=lan")
        browser.fill(CSS, "[name=snapshot]", "trial")
        browser.visible(CSS, "[name=project]").send_keys("Sales/store")
        browser.press("Check")
        browser.shows("ready")
        browser.inspect("vmware-import")
        browser.press("Import 1 VM")
        browser.submit("bob vmware import vm-")
        browser.visible(CSS, "main td .good")
        assert browser.script_errors() == []
    (vm,) = company.openstack.compute.servers(all_projects=True, name="dc0-h0-vm103")
    assert (vm.status, vm.project_id) == ("ACTIVE", company.projects["store"])
