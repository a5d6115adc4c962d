"""A KVM guest under AppArmor, and OSDs on two kinds of disks. The monitor is not emulated."""

import json
import subprocess
import uuid
from datetime import UTC, datetime

import pytest

from bob.provision.certificates import LeafRequest, create_authority, issue
from bob.storage import files
from bob.storage.record import Host, Storage, new_key
from inventory import Cluster
from tests.contract.clients.namespaces import ip, own_network
from tests.contract.computeha.small_ceph import ADDRESS, OTHER, SmallCeph, programs
from tests.lab import tiny_guest
from tests.lab.harness import LONG, await_true
from tests.lab.kernel.server import new_server
from tests.scripts import install

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
INVENTORY = {
    "cluster": "site",
    "single_server": "accept-no-redundancy",
    "networks": {"mgmt": {"cidr": "10.99.0.0/24"}},
    "nodes": [{"name": "big", "addresses": {"mgmt": OTHER}}],
}
DOMAIN = """<domain type="kvm"><name>guest</name><memory unit="MiB">64</memory>
<os><type machine="pc">hvm</type></os><features><acpi/></features><cpu mode="host-model"/>
<devices><disk type="network"><driver type="raw"/><target dev="vda" bus="virtio"/>
<auth username="nova"><secret type="ceph" uuid="{fsid}"/></auth>
<source protocol="rbd" name="vms/guest"><host name="{address}" port="3300"/></source></disk>
<serial type="pty"><log file="/var/log/libvirt/qemu/console"/></serial>
<graphics type="vnc" autoport="yes"/>
<tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm></devices></domain>"""
START_OSDS = """
from bob.agent.osds import LocalOsd, Spec
from bob.agent.work import Deadline, Machine, Work
work = Work("big", "site", {{}}, None, Deadline(600), Machine(), print)
for spec, key in {osds}:
    assert LocalOsd(work, Spec(*spec, worked=False)).start(key)
"""


SPARES, SPARE = ("db", "a", "b", "c"), "virtio-blk-pci,drive={0},serial={0}"
TASK = """
from bob.agent.tasks import osds
from bob.agent.work import Deadline, Machine, Work
print(osds.run(Work("big", "site", {}, {!r}, Deadline(600), Machine(), lambda _: None)))
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A small Ceph, a host with Bob's files for it, and its record."""
    programs()
    with new_server(tmp_path_factory.mktemp("host")) as host, own_network():
        ip("tuntap", "add", "storage", "mode", "tap")
        ip("address", "add", f"{ADDRESS}/24", "dev", "storage")
        for link in ("lo", "storage"):
            ip("link", "set", link, "up")
        host.boot(
            "-cpu", "qemu64,+svm,+npt,+ssse3,+sse4.1,+sse4.2,+popcnt", "-m", "4G",
            "-netdev", "tap,id=storage,ifname=storage,script=no,downscript=no",
            "-device", "virtio-net-pci,netdev=storage,romfile=",
            *host.drive("ssd"), "-device", "nvme,drive=ssd,serial=SSD",
            "-drive", f"{host.drive('hdd')[1]},throttling.iops-total=100", "-device",
            "virtio-scsi-pci", "-device", "scsi-hd,drive=hdd,serial=HDD,rotation_rate=7200",
            *(word for e in SPARES for word in (*host.drive(e), "-device", SPARE.format(e))),
        )  # fmt: skip
        host.run(f"modprobe kvm_amd; ip address add {OTHER}/24 dev eth1; ip link set eth1 up")
        host.run("echo 127.0.0.1 localhost $(hostname) >/etc/hosts")
        ceph = SmallCeph(tmp_path_factory.mktemp("ceph"))
        try:
            ceph.start()
            fsid, large = ceph.get("osd dump")["fsid"], Host(memory=128 * 2**30)
            storage = Storage(fsid=fsid, mons={"a": ADDRESS}, hosts={"big": large})
            for file in files.files_of(storage, Cluster.model_validate(INVENTORY), "big", {}):
                host.run(f"install -Dm {file.mode:o} /dev/stdin {file.path}", file.content.decode())
            yield ceph, host, storage
        finally:
            ceph.stop()


def client(ceph, *words):
    argv = (*words, "-c", ceph.config)
    return subprocess.check_output(argv, env=ceph.environment, text=True, timeout=LONG)


def test_a_kvm_guest_boots_from_rbd_with_tls_and_a_tpm(site, tmp_path):
    ceph, host, storage = site

    def configure():
        ca = create_authority("qemu", now := datetime.now(UTC))
        host.run("tee qemu-ca.pem >/etc/bob/nomad/ca.pem", ca.certificate.decode())
        leaf = issue(ca, LeafRequest(("qemu",)), now).bundle()
        host.run("tee qemu.pem /etc/bob/nomad/agent.pem >/etc/bob/nomad/agent-key.pem", leaf)
        assert host.run(f"python3 hypervisor.py {OTHER} /root 2>&1") == ""

    (tmp_path / "disk").write_bytes(tiny_guest.disk())
    client(ceph, "rbd", "import", tmp_path / "disk", "vms/guest")
    key = ceph.user("client.nova").read_text().split()[-1]
    host.send(install("sidecars.compute.hypervisor", tmp_path / "script"), "hypervisor.py")
    host.run(
        "mkdir -p /var/lib/bob/compute/etc /etc/bob/nomad; cat >ceph.conf",
        files.client_config(storage, key),
    )
    configure()
    host.run("virsh create /dev/stdin", DOMAIN.format(fsid=storage.fsid, address=ADDRESS))
    await_true(
        lambda: "tiny guest is up" in host.run("cat /var/log/libvirt/qemu/console"),
        what="the guest boots",
        deadline=LONG,
        interval=5,
    )
    host.run("virsh suspend guest")  # it would take half of the only CPU
    assert "(enforcing)" in host.run("virsh dominfo guest")
    assert "x509" in host.run("virsh qemu-monitor-command guest query-vnc")
    configure()  # with another CA, which QEMU has to read
    # libvirt accepts the guest's CPU for a migration. Nova would compare the host's instead.
    compare = "virsh hypervisor-cpu-compare --virttype kvm --error /dev/stdin"
    host.run(f"virsh dumpxml guest | {compare}")
    print("Nova's check:", host.attempt(f"virsh capabilities | {compare}").stderr or "passes")
    host.run("virsh destroy guest")
    assert host.apparmor_denials() == []


def test_a_saturated_rotating_disk_stays_up_beside_an_ssd(site):
    ceph, host, _ = site
    osds = []
    for disk in (
        each
        for each in host.disks().values()
        if each.state == "empty" and each.identity not in SPARES
    ):
        ident, key = str(uuid.uuid4()), new_key()
        number = int(ceph.ask("osd new", json.dumps({"cephx_secret": key}), uuid=ident))
        osds.append(((number, ident, disk.alias), key))
    host.install_bob()
    host.python(START_OSDS.format(osds=osds))

    def starts():
        return [each["up_from"] for each in ceph.get("osd dump")["osds"][2:] if each["up"]]

    await_true(lambda: len(starts()) == 2, what="both OSDs up", deadline=LONG, interval=5)
    assert [each["class"] for each in ceph.get("osd crush dump")["devices"][2:]] in (
        ["hdd", "ssd"],
        ["ssd", "hdd"],
    )
    for who, settings in files.TUNED.items():
        for name, value in settings.items():
            ceph.ask("config set", who=who, name=name, value=str(value).lower())
    ceph.ask("config set", who="mon", name="mon_osd_min_down_reporters", value="1")
    rule = {"name": "slow", "root": "big", "type": "osd", "class": "hdd"}
    ceph.ask("osd crush rule create-replicated", **rule)
    ceph.ask("osd pool create", pool="slow", pg_num=4, pool_type="replicated", rule="slow")
    before = starts()
    print(
        client(
            ceph,
            *[
                "rados",
                "-p",
                "slow",
                "bench",
                "30",
                "write",
                "-b",
                "65536",
                "-t",
                "64",
                "--no-cleanup",
            ],
        )[-650:]
    )
    assert (len(before), starts()) == (2, before)


@pytest.mark.storage_services
def test_osds_share_an_ssd_that_outlives_them_and_fail_with_it(site):
    ceph, host, _ = site
    host.install_bob()
    disks, specs, keys = host.disks(), {}, {}
    db = {"disk": disks["virtio-db"].alias, "identity": "db", "size": 4 * 2**30}
    for name in "abc":
        keys[ident := str(uuid.uuid4())] = new_key()
        number = int(ceph.ask("osd new", json.dumps({"cephx_secret": keys[ident]}), uuid=ident))
        specs[name] = {"id": number, "uuid": ident, "disk": disks[f"virtio-{name}"].alias, "db": db}

    def task(verb, names, worked=True):
        args = {verb: [specs[each] | {"worked": worked} for each in names]}
        return host.python(TASK.format(args, json.dumps(keys).encode()))

    def tool(verb, name):
        task("stop", name)
        return host.run(
            f"ceph-bluestore-tool {verb} --path /var/lib/ceph/osd/ceph-{specs[name]['id']}"
        )

    task("start", "ab", worked=False)
    assert host.disks()["virtio-db"].state == "db"
    task("remove", "a")
    task("start", "c", worked=False)  # only the place of the first is free
    task("stop", "b")
    host.run(f"rm -r /var/lib/ceph/osd/ceph-{specs['b']['id']}")  # as after a reinstallation
    assert "stays down" not in task("start", "b")

    def dedicated():
        return [e["id"] for e in ceph.get("osd metadata") if e.get("bluefs_dedicated_db") == "1"]

    await_true(lambda: specs["c"]["id"] in dedicated(), what="its start", deadline=LONG, interval=5)
    assert all("success" in tool("fsck", each) for each in "bc")
    host.run(f"echo 1 >/sys/block/{disks['virtio-db'].name}/device/../remove; udevadm settle")
    assert task("start", "bc").count("its DB on") == 2
    assert host.disks()["virtio-b"].osd == specs["b"]["uuid"]
    host.run("echo 1 >/sys/bus/pci/rescan; udevadm wait -t 60 " + db["disk"])
    task("remove", "bc")
    assert host.disks()["virtio-db"].state == "empty"
