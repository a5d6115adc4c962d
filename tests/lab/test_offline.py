"""A cloud from a bundle, on bare hosts whose mirror is off. The steps build on each other."""

import json
import os
import signal
import socket

import pytest
import yaml

from bob.sandbox import helper
from bob.sandbox.equipment import Equipment
from tests.lab import day_two
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.workstation import workstation

pytestmark = [
    pytest.mark.install,
    pytest.mark.full,
    pytest.mark.alone,
    pytest.mark.timeout(3 * BUILD_SECONDS),
]


@pytest.fixture(scope="module")
def lab(sandbox_factory):
    """The workstation has an empty cache, and a proxy that refuses every connection."""
    sandbox = sandbox_factory("offline", 3, Equipment(bare=True, debian="trixie", one_nic=True))
    layout = sandbox.layout
    os.kill(helper.pid(layout.mirror / "pid", layout.mirror_address), signal.SIGKILL)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        proxy = "http://{}:{}".format(*closed.getsockname())
        with workstation(sandbox, https_proxy=proxy, http_proxy=proxy, no_proxy="") as made:
            yield made


def init(lab, *words, code=0):
    host = f"root@{lab.sandbox.node('n1').addresses['mgmt']}"
    options = f"--key={lab.key}", f"--cluster={lab.sandbox.name}", "--yes"
    return " ".join(lab.bob("init", host, *options, *words, code=code).stderr.split())


def test_without_a_bundle_the_hosts_are_refused(lab):
    assert "its package mirror is unreachable" in init(lab, code=3)


def test_a_bundle_from_another_machine_is_intact(lab, tmp_path):
    words = "bundle", str(lab.home / "site.bundle"), "-o", "json"
    online = Lab(lab.sandbox, tmp_path)
    written = online.bob(
        *words, "--without=horizon", f"--file={lab.inventory}", seconds=2 * BUILD_SECONDS
    )
    assert lab.bob(*words, "--check").stdout == written.stdout
    print(json.loads(written.stdout)["bytes"], "bytes")


def test_it_gives_a_cloud_with_a_vm_and_a_backup_target(lab):
    assert "from the bundle" in init(lab, "--bundle=site.bundle")
    deployed = lab.bob("deploy", "cloud", "--without=horizon", "--yes", seconds=BUILD_SECONDS)
    assert "A test VM was booted" in deployed.stderr
    with day_two.backup_target(Cloud(lab), lab.home):
        assert lab.on("n1", "restic version")
    print(lab.on("n1", "du -sm /var/cache/bob-packages"))


def test_a_bare_host_joins(lab):
    file = lab.home / "cluster.yaml"
    inventory, new = yaml.safe_load(file.read_text()), lab.sandbox.node("n2")
    own = {"name": "n2", "zone": "n2", "addresses": {"mgmt": new.addresses["mgmt"]}}
    inventory["nodes"].append(inventory["nodes"][0] | own | {"disks": ["empty"]})
    file.write_text(yaml.safe_dump(inventory))
    cloud = Cloud(lab)
    cloud.bob("add-node", "n2", f"--file={file}", "--yes")
    await_true(
        lambda: all(
            "n2" in {each.node for each in cloud.instances(name)}
            for name in ("compute", "ceph-osd")
        ),
        what="nova-compute and an OSD on n2",
        deadline=2 * LONG,
        interval=3,
    )


def test_a_lost_copy_is_replaced(lab):
    lab.on("n2", "rm -r /var/cache/bob-packages")
    said = lab.bob("bundle", "site.bundle", "--use").stderr
    assert ("n1: copying" in said, "n2: copying" in said) == (False, True)
    assert "nova" in lab.bob("images", "push").stdout
