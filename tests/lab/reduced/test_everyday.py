"""Snapshots, disks, size and place of VMs, by `bob vm`."""

from tests.lab.everyday import MARKS, TINY, inside, run, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS
READ = "sudo mount /dev/vdb /mnt; cat note /mnt/note"


def test_a_vm_through_snapshot_rollback_resize_and_clone(cloud, key, tmp_path):
    api = cloud.openstack()
    volumes = {each.id for each in api.block_storage.volumes()}
    cloud.launch(key, "web")
    cloud.bob("vm", "disk", "add", "web", "1GB")
    cloud.bob("vm", "disk", "grow", "web", "vdb", "2GB")
    (tmp_path / "my note").write_text("before\n")
    cloud.bob("vm", "cp", str(tmp_path / "my note"), "web:note")
    # No sync: only the freeze brings these files to the disks.
    inside(cloud, "web", "sudo sh -ec 'mkfs.ext4 -q /dev/vdb; mount /dev/vdb /mnt; cp note /mnt'")
    cloud.bob("vm", "snapshot", "web", "good")
    assert run(cloud, "vm", "ssh", "web", "--", "exit", "3").returncode == 3
    assert run(cloud, "vm", "password", "web", text="let me in\n").returncode == 0
    assert inside(cloud, "web", "passwd -S")[:2] == ["debian", "P"]
    inside(cloud, "web", "echo after | sudo tee note /mnt/note; sync")

    cloud.bob("vm", "rollback", "web", "good", "--yes")
    assert inside(cloud, "web", READ) == ["before", "before"]

    cloud.bob("vm", "resize", "web", "--cores", "2", "--memory", "768MB", "--disk", "5GB")
    *sizes, memory = inside(cloud, "web", "nproc; lsblk -dnro SIZE /dev/vd?; getconf _PHYS_PAGES")
    assert (sizes, int(memory) // 256 > 600) == (["2", "5G", "2G"], True)

    cloud.bob("vm", "clone", "web", "copy")
    assert [each["name"] for each in cloud.asked("vm", "snapshots", "web")["snapshots"]] == ["good"]
    cloud.bob("vm", "rm", "web", "--yes")
    assert inside(cloud, "copy", f"hostname; {READ}") == ["copy", "before", "before"]
    assert "parent:" in cloud.lab.on("n1", f"rbd info vms/{shown(cloud, 'copy')['id']}_disk")
    cloud.bob("vm", "rm", "copy", "--yes")
    assert "web@" not in cloud.bob("images", "ls")
    await_true(
        lambda: {each.id for each in api.block_storage.volumes()} == volumes,
        what="their volumes are deleted", deadline=LONG, interval=2,
    )  # fmt: skip


def test_power_and_refusals(cloud, key):
    (vm,) = tiny(cloud, key, "small")
    for verb, state in (
        ("stop", "is off"),
        ("stop", "is off"),
        ("move", "is off"),
        ("start", "runs"),
        ("restart", "runs"),
    ):
        assert cloud.asked("vm", verb, "small")["machines"][0]["state"] == state
    assert shown(cloud, "small")["host"] != vm["host"]
    cloud.bob("vm", "disk", "add", "small", "2")
    for name in ("one", "two"):
        cloud.bob("vm", "snapshot", "small", name)
    for words, message in {
        "resize small --memory 900GB": "no host is large enough",
        "disk grow small vdb 1": "cannot shrink",
        "disk rm small vdb --yes": "has snapshots",
        "snapshot small one": "already has",
        "rollback small one --yes": "only to its latest snapshot",
        "move small n9": "there is no host",
        "password small": "qemu-guest-agent",
    }.items():
        assert message in run(cloud, "vm", *words.split(), text="secret\n").stderr
    cloud.bob("vm", "snapshot", "small", "two", "--rm", "--yes")
    cloud.bob("vm", "rollback", "small", "one", "--yes")
    cloud.bob("vm", "rm", "small", "--yes")


def test_vms_stay_apart_through_maintenance_and_evacuation_after_a_new_password(cloud, key):
    old = cloud.environment()["OS_PASSWORD"]
    changed = run(cloud, "user", "password", "admin", "--yes", text=f"{old[::-1]}\n")
    assert changed.returncode == 0, changed.stderr
    vms = sorted(tiny(cloud, key, "db", "--count", "2", "--apart", "db"), key=lambda vm: vm["host"])
    stays, moves = vms[0]["host"], vms[1]["name"]
    (free,) = {"n1", "n2"} - {stays}
    # The scheduler would now prefer the host that it must not take.
    tiny(cloud, key, "ballast", "--memory", "2GB")
    cloud.bob("vm", "move", "ballast", free)
    assert "no valid host" in run(cloud, "vm", "move", moves, stays).stderr
    assert "4 VMs" in run(cloud, "launch", "--key", key, *TINY, "--count=2", "--apart=db").stderr

    cloud.bob("vm", "move", moves, "n3")
    cloud.bob("maintain", "n3", "--yes")
    assert shown(cloud, moves)["host"] == free
    cloud.bob("maintain", "n3", "--off", "--yes")
    cloud.lab.sound(deadline=3 * LONG)

    cloud.bob("vm", "move", moves, "n3")
    with cloud.without("n3"):
        nova = cloud.openstack().compute
        landed = await_true(
            lambda: {nova.get_server(vms[1]["id"]).compute_host} - {"n3"},
            what="the evacuation", deadline=LONG, interval=2,
        )  # fmt: skip
    assert landed == {free}
    cloud.bob("vm", "rm", "db1", "db2", "ballast", "--yes")


def test_nova_takes_the_pci_configuration(cloud, key):
    """No host here has the device."""
    tiny(cloud, key, "plain")
    launch = "launch", "--key", key, *TINY, "--pci"
    cloud.bob("config", "set", "nova", "pci_devices=gpu=10de:2204,nic=8086:1572:pf", "--yes")
    cloud.lab.sound(deadline=3 * LONG)

    assert '"product_id": "2204"' in cloud.lab.on(
        "n2", "grep ^dev /var/lib/bob/compute/etc/nova.conf"
    )
    assert "there is no PCI alias usb" in run(cloud, *launch, "usb").stderr
    assert "no valid host" in run(cloud, *launch, "gpu").stderr
    cloud.bob("vm", "restart", "plain")
    cloud.bob("vm", "rm", "plain", "--yes")
