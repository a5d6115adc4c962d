"""Three hosts without empty disks, and one NAS."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from bob.sandbox.equipment import Equipment
from tests.lab import day_two, nas, ssh_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.company import eventually
from tests.lab.everyday import fencings, inside, run, shown
from tests.lab.harness import Lab
from tests.lab.network.project import spare_host
from tests.lab.storage.site import MARKS, await_finding

pytestmark = MARKS
IMAGES = "cinder compute glance keystone mariadb neutron nova placement rabbitmq"
WRITE, READ = "echo {} | tee note | dd of=/dev/vdb conv=fsync; sync", "head -qn1 note /dev/vdb"


@pytest.fixture(scope="module")
def site(sandbox_factory, tmp_path_factory, key):
    home = tmp_path_factory.mktemp("nas")
    cloud = Cloud(
        lab := Lab(
            sandbox_factory("nas", 3, Equipment(one_nic=True, reduced=True, debian="trixie")),
            home / "state",
        )
    )
    inventory = yaml.safe_load(lab.inventory.read_text())
    for node in inventory["nodes"]:
        node.update(disks=[])
    del inventory["single_server"]
    lab.inventory.write_text(yaml.safe_dump(inventory | {"servers": 3}))
    lab.bob("images", "build", *IMAGES.split(), seconds=BUILD_SECONDS)
    lab.bob("images", "push", *IMAGES.split(), "--sandbox", lab.sandbox.name)
    lab.init()
    with nas.serving(lab, home) as root:
        attach = "storage", "attach", "filer", nas.EXPORT, "--yes"
        lab.on("n3", "touch /run/nas-denied")
        assert "does not mount on n3" in " ".join(run(cloud, *attach).stderr.split())
        lab.on("n3", "rm /run/nas-denied")
        cloud.bob(*attach)
        cloud.bob("deploy", "cloud", "--reduced", "--without=monitoring", "--yes")
        ssh_guest.add(cloud, home)
        cloud.bob("launch", "web", "--key", key, *ssh_guest.SIZE)
        cloud.bob("vm", "disk", "add", "web", "1")
        inside(cloud, "web", "until [ -b /dev/vdb ]; do sleep 1; done")
        yield cloud, root


def test_all_data_is_on_the_nas_and_a_vm_moves(site):
    cloud, root = site
    assert all(
        [*root.glob(f"bob/{each}")] for each in ("images/*", "volumes/*", "instances/*/disk")
    )
    assert "takes Ceph's place" in run(cloud, "deploy", "ceph", "--yes").stderr
    before = shown(cloud, "web")["host"]
    inside(cloud, "web", f"{WRITE.format('moved')}; touch /in-memory")
    cloud.bob("vm", "move", "web")
    assert shown(cloud, "web")["host"] != before
    assert inside(cloud, "web", "ls /in-memory")
    cloud.bob("vm", "resize", "web", "--memory=256MB")
    assert inside(cloud, "web", READ) == ["moved"] * 2


def test_a_vm_is_restored_in_place_and_after_its_deletion(site, tmp_path):
    cloud, root = site
    with day_two.backup_target(cloud, tmp_path):
        inside(cloud, "web", WRITE.format("saved"))
        cloud.bob("backups", "run")
        inside(cloud, "web", WRITE.format("later"))
        cloud.bob("vm", "restore", "web", "--yes")
        assert inside(cloud, "web", READ) == ["saved"] * 2
        cloud.bob("vm", "rm", "web", "--yes")
        cloud.bob("vm", "restore", "web", "--yes")
        assert inside(cloud, "web", READ) == ["saved"] * 2
    assert not [*root.glob("bob/*/bob-restore-*")]


@pytest.mark.parametrize(
    ("fault", "text", "at"), [(nas.hanging, "is not responding", 1), (nas.full, "is full", 100)]
)
def test_a_fault_loses_no_write_and_fences_nobody(site, fault, text, at):
    (cloud, root), before = site, fencings(site[0])
    write = f"yes | head -c 40m | dd of=/dev/vdb bs=1M seek={at} conv=fsync"
    with ThreadPoolExecutor() as pool, fault(root):
        writing = pool.submit(inside, cloud, "web", write)
        found = await_finding(cloud, text)
    writing.result()
    assert [each for each in found if "paused" not in each] == [f"critical: NAS filer: {text}"]
    sums = f"yes | head -c 40m | md5sum; dd if=/dev/vdb bs=1M skip={at} count=40 | md5sum"
    assert len({*inside(cloud, "web", sums)} - {"-"}) == 1
    cloud.lab.sound()
    assert fencings(cloud) == before


def test_a_vm_is_evacuated_and_its_old_host_leaves_its_disks_alone(site):
    cloud, _ = site
    if (victim := spare_host(cloud, ["n1", "n2", "n3"])) != shown(cloud, "web")["host"]:
        cloud.bob("vm", "move", "web", victim)
    inside(cloud, "web", WRITE.format("evacuated"))
    assert "local disk" not in run(cloud, "what-if", victim, "-o", "json").stdout
    with cloud.without(victim):
        assert inside(cloud, "web", READ) == ["evacuated"] * 2
    eventually(lambda: "instance-" not in cloud.lab.on(victim, "virsh list --all"), "the cleanup")
    cloud.bob("vm", "stop", "web")
    cloud.bob("vm", "start", "web")
    assert inside(cloud, "web", READ) == ["evacuated"] * 2
