"""The storage services through rebalancing, removal, and the loss of the monitors or the site."""

import json
import time
from contextlib import ExitStack

from sidecars.netns.records import GROUPS
from tests.lab import day_two
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import inside, run
from tests.lab.network.project import SERVE
from tests.lab.storage.site import MARKS, await_finding, mounting, s3
from tests.lab.storage.volumes import read, tier, tiers, vm, write

pytestmark = MARKS
NOTE = {"Bucket": "notes", "Key": "note"}


def test_rebalancing_waits_for_its_window_unless_replicas_are_missing(cloud):
    def ceph(words):
        return cloud.lab.on("n1", f"ceph osd {words}")

    closed = (time.strftime("%H:%M", time.gmtime(time.time() + 3600 * e)) for e in (3, 4))
    osd = "ceph-osd@$(cat /var/lib/ceph/osd/*/whoami)"
    with ExitStack() as undo:
        cloud.bob("storage", "window", f"{'-'.join(closed)} UTC", "--yes")
        undo.callback(cloud.bob, "storage", "window", "always", "--yes")
        # Ceph backfills only what its log no longer covers, and is done here within seconds.
        ceph("set nobackfill")
        undo.callback(ceph, "unset nobackfill")
        cloud.lab.on("n1", "head -c 1000 /dev/zero | rados -p volumes -b 1 put long-log -")
        undo.callback(cloud.lab.on, "n1", "rados -p volumes rm long-log")
        holder = json.loads(ceph("map volumes long-log -f json"))["up_primary"]
        (was,) = (e for e in json.loads(ceph("tree -f json"))["nodes"] if e["id"] == holder)
        ceph(f"crush reweight osd.{holder} 0")
        undo.callback(ceph, f"crush reweight osd.{holder} {was['crush_weight']}")
        eventually(lambda: "norebalance" in ceph("dump"), "the pause")
        cloud.lab.on("n3", f"systemctl disable --now {osd}")
        undo.callback(cloud.lab.on, "n3", f"systemctl enable --now {osd}")
        eventually(lambda: "norebalance" not in ceph("dump"), "the repair")
    assert "norebalance" not in ceph("dump")


def test_unused_services_are_removed_and_come_back(cloud, studio):
    for each in ("shares", "s3"):
        cloud.bob("undeploy", each, "--yes")
    assert "bob deploy shares" in studio.bob("share", "add", "data", "--size=1GB", code=1)
    assert not cloud.instances("mds") + cloud.instances("radosgw")
    eventually(lambda: run(cloud, "storage", "status").returncode == 0, "a healthy Ceph")
    cloud.bob("deploy", "s3", "shares", "--yes")
    assert studio.asked("share", "add", "again", "--size=1GB")["export"]
    cloud.lab.on("n1", "ceph mds fail shares:0")
    eventually(lambda: "up:active" in cloud.lab.on("n1", "ceph mds stat"), "the journal's replay")
    studio.bob("share", "rm", "again", "--yes")
    eventually(lambda: not consul(cloud.lab).kv.keys(f"{GROUPS}nfs-"), "the gateway's removal")
    assert "ganesha-" not in cloud.lab.on("n1", "ceph tell mds.shares:0 client ls")


def test_files_and_objects_outlast_the_monitors(cloud, studio):
    share = studio.asked("share", "add", "files", "--size=1GB")
    bucket = s3(studio.asked("bucket", "add", "notes")["environment"], retries={"max_attempts": 15})
    bucket.put_object(**NOTE, Body=b"kept")
    with vm(studio):
        studio.ssh("db", f"{mounting(share)}; echo kept >/data/note; umount /data")
        for host in day_two.hosts(cloud.lab):
            cloud.lab.on(host, f"systemctl stop ceph-mon@{host}; rm -rf /var/lib/ceph/mon/*")
        cloud.bob("storage", "recover", "--yes")
        assert bucket.get_object(**NOTE)["Body"].read() == b"kept"
        # Only a VM that Ceph accepts can read its disk. The reset has emptied its memory.
        reading = f"set -e; head -c1 /dev/vda >/dev/null; {SERVE.format('db')}"
        inside(studio.cloud, "db", reading, "--key", studio.key)
        script = "vm", "ssh", "db", "--key", studio.key, "--", f"{mounting(share)}; cat /data/note"
        assert eventually(lambda: run(cloud, *script).stdout.strip(), "the share") == "kept"
        cloud.lab.sound()
    studio.bob("share", "rm", "files", "--yes")


def test_an_encrypted_volume_is_read_on_new_hosts(cloud, studio, tmp_path):
    lab = cloud.lab
    studio.bob("share", "add", "lost", "--size=1GB")
    with tier(cloud, "safe", "tier add"), vm(studio, "--tier=safe --encrypted"):
        write(studio, "secret")
        with day_two.outside(lab, tmp_path) as target:
            cloud.bob("backups", "target", "add", "offsite", *target)
            cloud.bob("backups", "run", "--target", "offsite")
        day_two.lose_everything(lab)
        with day_two.outside(lab, tmp_path) as target:
            hosts = f"--ssh-key={lab.sandbox.layout.ssh_key}", f"--file={tmp_path}/new.yaml"
            lab.bob("backups", "recover", *target, *hosts, "--yes", seconds=2 * BUILD_SECONDS)
            cloud.bob("backups", "target", "rm", "offsite", "--yes")
        assert (read(studio), tiers(studio)) == (["secret"], [("safe", True)])
        await_finding(cloud, "CephFS does not have it")
        studio.bob("share", "rm", "lost", "--yes")
        assert studio.asked("share", "add", "new", "--size=1GB")["export"]
        s3(studio.asked("bucket", "add", "notes")["environment"]).put_object(**NOTE, Body=b"new")
