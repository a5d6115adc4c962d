"""A real NFS client, iSCSI initiator and partition table, on Debian 13."""

import json
from pathlib import Path

import pytest

from tests.lab.harness import LONG, await_true
from tests.lab.kernel.host import system
from tests.lab.kernel.server import SERVER, Server

pytestmark = [
    pytest.mark.full,
    pytest.mark.alone,
    pytest.mark.storage_services,
    pytest.mark.timeout(3600),
]
STORAGE = "nfs-ganesha", "nfs-ganesha-vfs", "nfs-common", "tgt", "open-iscsi"
GANESHA = """NFS_CORE_PARAM {{ Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }}
NFSv4 {{ Graceless = true; Only_Numeric_Owners = true; }}
EXPORT {{ Export_Id = 1; Path = /export; Pseudo = /cloud; SecType = sys; FSAL {{ Name = VFS; }}
  Access_Type = {}; Squash = {}; }}
"""
PROBE = """
import json
from bob.storage.tiers import Tier
from bob.tiers.mounting import Mounts
tier = Tier(kind="nfs", export="127.0.0.1:{}", owner="ours", checking="{}")
print(json.dumps(vars(Mounts("n1").reconcile({{"filer": tier}})["filer"])))
"""
DISK = "/srv/bob-nas/filer/bob/volumes/volume-1"
FILES = "PYTHONPATH=/opt/code python3 -S -m bob.backups.nas_files"
DOMAIN = f"""<domain type="qemu"><name>guest</name><memory unit="MiB">32</memory>
<os><type machine="pc">hvm</type></os><devices><disk type="file"><source file="{DISK}"/>
<driver name="qemu" type="raw" cache="none" error_policy="stop"/><target dev="vda"/></disk>
</devices></domain>"""
TARGET = """systemctl start tgt; truncate -s 64M /lun; /lib/open-iscsi/startup-checks.sh
tgtadm -L iscsi -o new -m target -t 1 -T iqn.2000-01.test:array
tgtadm -L iscsi -o new -m logicalunit -t 1 -l 1 -b /lun
tgtadm -L iscsi -o bind -m target -t 1 -I 127.0.0.1"""
# The calls of os-brick, through the script that stands in for iscsiadm in Nova's unit.
LOGIN = """for words in '--op new' --login; do
  systemd-run -qP -p BindReadOnlyPaths=/root/on-host.sh:/usr/sbin/iscsiadm \
    iscsiadm -m node -T iqn.2000-01.test:array -p 127.0.0.1:3260 $words </dev/null
done
lun=/dev/disk/by-path/ip-127.0.0.1:3260-iscsi-iqn.2000-01.test:array-lun-1
udevadm wait -t 120 $lun; echo written | dd of=$lun conv=fsync"""


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    made = Server(tmp_path_factory.mktemp("host"), system(storage=(*SERVER, *STORAGE)))
    try:
        made.boot(
            "-cpu", "max", *made.drive("nas"), "-device", "virtio-blk-pci,drive=nas,serial=nas"
        )
        made.install_bob()
        made.run("systemctl mask --now rpcbind.socket rpcbind; systemctl stop nfs-ganesha")
        made.run("d=/dev/disk/by-id/virtio-nas; mke2fs -qt ext4 -m0 $d 200M; mount -m $d /export")
        yield made
    finally:
        made.power_off()


def serve(host, access="RW", squash="None"):
    host.run("cat >/etc/ganesha/ganesha.conf", GANESHA.format(access, squash))
    host.run(
        "systemctl reload-or-restart nfs-ganesha; until ss -Hlt | grep -q nfs; do sleep 1; done"
    )


def probe(host, path="/cloud", checking=""):
    found = json.loads(host.python(PROBE.format(path, checking)))
    return f"{found['fault']}: {found['detail']}".strip(": ")


def becomes(host, fault, **more):
    await_true(lambda: probe(host, **more) == fault, what=fault or "no fault", deadline=LONG)


def test_an_unfit_export_is_refused_with_its_reason(host):
    host.run("chmod 777 /export")
    serve(host, squash="Root")
    assert "No such file" in probe(host, "/wrong", "n1")
    assert "no_root_squash" in probe(host, checking="n1")
    serve(host)
    becomes(host, "", checking="n1")
    assert {"vers=4.1", "hard"} <= {*host.run("findmnt -no OPTIONS /srv/bob-nas/filer").split(",")}


def test_a_confined_qemu_opens_a_volume_and_backups_see_its_lock(host):
    host.run(f"{FILES} create --size=64M nfs-filer/volume-1")
    host.run(f"qemu-io -f raw -c 'write -P 7 9M 1M' {DISK}")
    host.run("virsh create --paused /dev/stdin", DOMAIN)
    export = f"{FILES} export-diff nfs-filer/volume-1 -"
    assert "in use" in host.attempt(f"{export} >/dev/null").stderr
    host.run(f"virsh destroy guest; {FILES} create --size=1M nfs-filer/volume-1-copy")
    host.run(f"{export} | {FILES} import-diff - nfs-filer/volume-1-copy && cmp {DISK} {DISK}-copy")
    assert host.apparmor_denials() == []


def test_each_fault_is_named_and_passes(host):
    host.run("systemctl kill -s STOP nfs-ganesha")
    host.run(f"systemd-run -qu late qemu-io -f raw -t none -c 'write -P 8 0 1M' {DISK}")
    assert probe(host) == "is not responding"
    host.run(
        "systemctl kill -s CONT nfs-ganesha; while systemctl -q is-active late; do sleep 1; done"
    )
    host.run(f"qemu-io -f raw -c 'read -P 8 0 1M' -c 'read -P 7 9M 1M' {DISK}")
    host.attempt("fallocate -l 300M /export/filler")
    assert probe(host) == "is full"
    host.run("rm /export/filler")
    serve(host, access="RO")
    becomes(host, "is read-only")
    serve(host)
    becomes(host, "")


def test_novas_unit_logs_in_to_tgt_through_the_hosts_initiator(host):
    host.send(Path(__file__).parents[3] / "jobs/compute/on-host.sh", "on-host.sh")
    host.run("sh -es", f"chmod +x on-host.sh\n{TARGET}\n{LOGIN}")
    assert host.run("head -n1 /lun") == "written"
