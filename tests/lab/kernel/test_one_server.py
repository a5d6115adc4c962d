"""Bob on one large server with AppArmor, cgroup v2, KVM and two kinds of disks.

The steps build on each other. Most CPUs come online late, because emulating them is slow.
"""

import json
import os
from datetime import UTC, datetime

import pytest
import yaml

from bob.machine.programs import run
from bob.provision.certificates import LeafRequest, create_authority, issue
from bob.sandbox.equipment import Equipment
from bob.sandbox.node_layout import address
from bob.toolchain import sandbox_versions
from tests.lab import tiny_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.kernel.host import SERVER, KernelHost, system
from tests.scripts import install

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
MACHINE = (
    "-cpu", "qemu64,+svm,+npt,+ssse3,+sse4.1,+sse4.2,+popcnt",
    "-smp", "32", "-m", "32G", "-machine", "memory-backend=ram",
    "-object", "memory-backend-ram,id=ram,size=32G,reserve=off",
)  # fmt: skip
# Undoes what the image has for containers.
AS_INSTALLED = """
resize2fs /dev/vda; modprobe kvm_amd; hostname big
rm -f /etc/docker/daemon.json /etc/resolv.conf; touch /etc/resolv.conf
echo 127.0.0.1 localhost big >/etc/hosts
ip address add {}/24 dev eth1; ip link set eth1 up
systemctl unmask docker.service docker.socket containerd.service; systemctl start docker
"""
DOMAIN = """<domain type="kvm"><name>guest</name><memory unit="MiB">64</memory>
<os><type machine="pc">hvm</type></os><features><acpi/></features><cpu mode="host-model"/>
<devices><disk type="network"><driver type="raw"/><target dev="vda" bus="virtio"/>
<auth username="admin"><secret type="ceph" uuid="{fsid}"/></auth>
<source protocol="rbd" name="vms/guest"><host name="{address}" port="3300"/></source></disk>
<serial type="pty"><log file="/var/log/libvirt/qemu/console"/></serial>
<graphics type="vnc" autoport="yes"/>
<tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm></devices></domain>"""
TASKS = "/sys/fs/cgroup/nomad.slice/*/*.scope /sys/fs/cgroup/system.slice/docker-*.scope"


@pytest.fixture(scope="module")
def cloud(sandbox_factory, tmp_path_factory):
    """The sandbox provides only its switch."""
    sandbox = sandbox_factory("big", 1, Equipment(debian="trixie", one_nic=True))
    return Cloud(Lab(sandbox, tmp_path_factory.mktemp("state")))


@pytest.fixture(scope="module")
def mgmt(cloud):
    return address(cloud.lab.sandbox.layout.slot, "mgmt", 90)


@pytest.fixture(scope="module")
def big(cloud, mgmt, tmp_path_factory):
    host = KernelHost(tmp_path_factory.mktemp("big"), system(server=SERVER))
    tap, switch = f"big{os.getpid()}", cloud.lab.sandbox.layout.netns
    try:
        host.boot(
            *MACHINE, "-netdev", f"tap,id=mgmt,ifname={tap},script=no,downscript=no",
            "-device", "virtio-net-pci,netdev=mgmt,romfile=",
            *host.drive("ssd"), "-device", "nvme,drive=ssd,serial=SSD",
            "-drive", f"{host.drive('hdd')[1]},throttling.iops-total=100", "-device",
            "virtio-scsi-pci", "-device", "scsi-hd,drive=hdd,serial=HDD,rotation_rate=7200",
            kernel="maxcpus=2",
        )  # fmt: skip
        run("ip", "link", "set", tap, "netns", switch)
        run("ip", "-n", switch, "link", "set", tap, "master", "mgmt", "up")
        host.run("sh -es", AS_INSTALLED.format(mgmt))
        yield host
    finally:
        host.power_off()


def test_it_becomes_a_cluster(big, cloud, mgmt, tmp_path):
    layout = cloud.lab.sandbox.layout
    inventory = {
        "cluster": layout.name,
        "single_server": "accept-no-redundancy",
        "versions": sandbox_versions(),
        "networks": {"mgmt": {"cidr": layout.cidr("mgmt")}},
        "ssh": {"key": str(big.base / "key")},
        "nodes": [{"name": "big", "addresses": {"mgmt": mgmt}, "disks": ["empty"]}],
    }
    (file := tmp_path / "cluster.yaml").write_text(yaml.safe_dump(inventory))
    cloud.lab.bob("init", f"--file={file}", "--yes", seconds=BUILD_SECONDS)
    docker = json.loads(big.run("docker info --format json"))
    assert (docker["CgroupDriver"], docker["CgroupVersion"]) == ("systemd", "2")
    assert "name=apparmor" in docker["SecurityOptions"]


def test_a_saturated_rotating_disk_stays_up_beside_an_ssd(big, cloud):
    cloud.bob("deploy", "ceph", "--yes", seconds=BUILD_SECONDS)
    assert sorted(json.loads(big.run("ceph osd crush class ls"))) == ["hdd", "ssd"]

    def starts():
        osds = json.loads(big.run("ceph osd dump -f json"))["osds"]
        return [each["up_from"] for each in osds if each["up"]]

    before = starts()
    print(big.run("rados -p volumes bench 30 write -b 65536 -t 64 --no-cleanup | tail -n 16"))
    assert (len(before), starts()) == (2, before)


def test_a_kvm_guest_boots_from_rbd_with_tls_and_a_tpm(big, mgmt, tmp_path):
    def configure():
        ca = create_authority("qemu", now := datetime.now(UTC))
        big.run("cat >/root/qemu-ca.pem", ca.certificate.decode())
        big.run("cat >/root/qemu.pem", issue(ca, LeafRequest(("qemu",)), now).bundle())
        big.run(f"python3 /root/hypervisor.py {mgmt} /root")

    (tmp_path / "disk").write_bytes(tiny_guest.disk())
    big.send(tmp_path / "disk", "/root/disk")
    big.send(install("sidecars.compute.hypervisor", tmp_path / "script"), "/root/hypervisor.py")
    fsid = big.run(
        "mkdir -p /var/lib/bob/compute/etc; rbd import /root/disk vms/guest && cd /etc/ceph && "
        "grep -ohE '(fsid|key) = .*' ceph.conf ceph.client.admin.keyring >/root/ceph.conf && "
        "sed -n 's/fsid = //p' /root/ceph.conf"
    )
    configure()
    big.run("virsh create /dev/stdin", DOMAIN.format(fsid=fsid, address=mgmt))
    await_true(
        lambda: "tiny guest is up" in big.run("cat /var/log/libvirt/qemu/console"),
        what="the guest boots",
        deadline=LONG,
        interval=5,
    )
    assert "(enforcing)" in big.run("virsh dominfo guest")
    assert "x509" in big.run("virsh qemu-monitor-command guest query-vnc")
    configure()  # with another CA, which QEMU has to read
    # libvirt accepts the guest's CPU for a migration. Nova would compare the host's instead.
    compare = "virsh hypervisor-cpu-compare --virttype kvm --error /dev/stdin"
    big.run(f"virsh dumpxml guest | {compare}")
    print("Nova's check:", big.attempt(f"virsh capabilities | {compare}").stderr or "passes")
    big.run("virsh destroy guest")


def test_services_stay_within_their_memory_on_32_cpus(big, cloud):
    cloud.lab.bob("images", "build", "mariadb", seconds=BUILD_SECONDS)
    big.run("chcpu --enable 2-31 && systemctl restart nomad")
    cloud.lab.sound()
    cloud.bob("deploy", "mariadb", "haproxy", "--yes", seconds=BUILD_SECONDS)
    assert big.run("docker exec $(docker ps -ql) nproc") == "32"
    tasks = big.run(f"for t in {TASKS}; do echo $t $(cat $t/memory.peak $t/memory.max); done")
    print(tasks, big.run("docker exec $(docker ps -ql) sh -c 'ulimit -n'"))
    assert (".entry." in tasks, "docker-" in tasks) == (True, True)
    assert big.run("grep oom_kill /proc/vmstat") == "oom_kill 0"


def test_apparmor_has_denied_nothing(big):
    log = big.run("journalctl -o cat _TRANSPORT=kernel _TRANSPORT=audit").splitlines()
    assert any("docker-default" in line for line in log)
    assert [line for line in log if 'apparmor="DENIED"' in line] == []
