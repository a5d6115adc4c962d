"""Guests that are no cloud images: OVA, ISO, UEFI, Secure Boot and TPM."""

from tests.contract.diskimages.simulator import PASSWORD, VM, vcsim
from tests.disks import MAC, item, ova, ovf, sh
from tests.lab import busybox_guest, tiny_guest
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import MARKS, await_console, rbd_images, run, shown

pytestmark = MARKS
SMALL = ("--memory", "384MB", "--disk", "1", "--no-wait")


def test_a_uefi_ova_with_two_disks_answers_with_its_old_mac(cloud, key, tmp_path):
    sh(tmp_path, "printf kept >data.raw; truncate -s 20G data.raw")
    file = str(ova(tmp_path, busybox_guest.disk(tmp_path), tmp_path / "data.raw"))

    (vm,) = cloud.asked("vm", "import", file, "--key", key)["machines"]

    assert (vm["name"], vm["memory"]) == ("old-server", 384)
    assert "cores=2 firmware=efi tpm= data=kept" in await_console(cloud, vm, "ready:")
    ask = f"ping -c 2 -w 20 {vm['address']} && ip neighbour show {vm['address']}"
    assert MAC in sh(tmp_path, ask)
    assert MAC in cloud.lab.on(vm["host"], ask.replace("ping", "busybox ping"))
    assert "--new-macs" in run(cloud, "vm", "import", file, "--name", "twin", "--key", key).stderr
    cloud.bob("vm", "move", vm["name"])
    assert MAC in sh(tmp_path, ask)
    cloud.bob("vm", "rm", vm["name"], "--yes")
    assert not any(cloud.openstack().network.ports(mac_address=MAC))
    assert "import of" not in cloud.bob("images", "ls", "--vm")


def test_all_vms_of_an_ovf_are_imported(cloud, key, tmp_path):
    (tmp_path / "disk.raw").symlink_to(busybox_guest.disk(tmp_path))
    text = ovf("disk.raw", more=item(30, 21, ElementName="COM1"))
    first = text[text.index("<VirtualSystem ") : text.index("</Envelope>")]
    second = first.replace("Old Server", "Büro-Süd").replace(MAC.upper(), "")
    (file := tmp_path / "two.ovf").write_text(text.replace(first, first + second))

    ended = run(cloud, "vm", "import", str(file), "--key", key)

    assert (ended.returncode, ended.stderr.count("the serial port 'COM1'")) == (0, 2), ended.stderr
    assert "firmware=efi" in await_console(cloud, shown(cloud, "buro-sud"), "ready:")
    cloud.bob("vm", "rm", "old-server", "buro-sud", "--yes")


def test_an_iso_installs_onto_the_empty_disk_which_then_boots(cloud, key, tmp_path):
    vm = cloud.launch(key, "new", "--iso", str(busybox_guest.iso(tmp_path)), *SMALL)

    assert "firmware=efi" in await_console(cloud, vm, "ready:")
    cloud.bob("vm", "stop", "new")
    assert len(cloud.asked("vm", "disk", "rm", "new", "cd", "--yes")["disks"]) == 1
    cloud.bob("vm", "start", "new")
    sh(
        tmp_path,
        f"for _ in $(seq 99); do ping -c 1 -w 2 {vm['address']} && exit; sleep 1; done; false",
    )
    cloud.bob("vm", "rm", "new", "--yes")


def test_a_stored_iso_boots_by_bios_with_the_hardware_for_windows(cloud, key, tmp_path):
    (tmp_path / "sector").write_bytes(tiny_guest.disk()[:2048])
    sh(tmp_path, "xorrisofs -b sector -no-emul-boot --protective-msdos-label -o Win10.iso sector")
    cloud.bob("images", "add", str(tmp_path / "Win10.iso"))

    vm = cloud.launch(key, "desk", "--iso", "Win10", *SMALL)

    await_console(cloud, vm, "tiny guest is up")
    domain = run(cloud, "on", vm["host"], "--forward", "--", "virsh", "dumpxml", vm["id"]).stdout
    assert ("e1000e" in domain, "bus='virtio'" in domain) == (True, False)
    assert "only while the VM is stopped" in run(cloud, "vm", "disk", "add", "desk", "1").stderr
    cloud.bob("vm", "stop", "desk")
    assert len(cloud.asked("vm", "disk", "add", "desk", "1")["disks"]) == 3
    cloud.bob("vm", "start", "desk")
    assert "scsi" not in cloud.lab.on(vm["host"], f"virsh dumpxml {vm['id']}")
    cloud.bob("vm", "rm", "desk", "--yes")
    cloud.bob("images", "rm", "Win10", "--yes")


def test_secure_boot_rejects_an_unsigned_loader_and_a_tpm_moves_with_its_vm(cloud, key, tmp_path):
    if not cloud.instances("barbican"):
        cloud.bob("deploy", "barbican", "--yes", seconds=2 * BUILD_SECONDS)
    added = cloud.asked("images", "add", str(busybox_guest.disk(tmp_path)))["added"]
    assert added["firmware"] == "uefi"

    locked = cloud.launch(key, "locked", "--image", "uefi", "--secure-boot", *SMALL)
    await_console(cloud, locked, "Access Denied")
    cloud.bob("vm", "rm", "locked", "--yes")

    vm = cloud.launch(key, "trusted", "--image", "uefi", "--tpm", *SMALL)
    assert "firmware=efi tpm=TPM2" in await_console(cloud, vm, "ready:")
    assert "--cold" in run(cloud, "vm", "move", "trusted").stderr
    mark = f"/var/lib/libvirt/swtpm/{vm['id']}/tpm2/mark"
    cloud.lab.on(vm["host"], f"echo same >{mark}")
    (moved,) = cloud.asked("vm", "move", "trusted", "--cold")["machines"]
    assert (moved["host"] != vm["host"], moved["state"]) == (True, "runs")
    assert cloud.lab.on(moved["host"], f"cat {mark}").strip() == "same"
    cloud.bob("vm", "rm", "trusted", "--yes")
    cloud.bob("images", "rm", "uefi", "--yes")


def test_a_vm_comes_from_the_vcenter_simulator(cloud, key, tmp_path):
    (tmp_path / "tiny.raw").write_bytes(tiny_guest.disk())
    with vcsim(tmp_path, tmp_path / "tiny.raw") as (url, thumbprint):
        words = "vm", "import", "--key", key, "--thumbprint", thumbprint
        assert "DC0/host/DC0_C0" in run(cloud, *words, url, text=PASSWORD).stdout
        done = run(cloud, *words, f"{url}/{VM}", "--snapshot", "trial", text=PASSWORD)

    assert done.returncode == 0, done.stderr
    await_console(cloud, shown(cloud, "dc0-h0-vm0"), "tiny guest is up")
    cloud.bob("vm", "rm", "dc0-h0-vm0", "--yes")


def test_ceph_gets_the_same_bytes_and_nothing_of_an_upload_that_fails(cloud, tmp_path):
    (tmp_path / "disk.raw").write_bytes(tiny_guest.disk())
    sh(tmp_path, "truncate -s 99M disk.raw; seq 3000000 | head -c 20M >>disk.raw")
    sh(tmp_path, "qemu-img convert -O vpc -o force_size disk.raw dyn.vhd")
    sh(tmp_path, "qemu-img convert -c -O qcow2 disk.raw rot.qcow2")
    sh(tmp_path, "dd if=/dev/zero of=rot.qcow2 bs=64k seek=40 count=2 conv=notrunc")
    before = rbd_images(cloud)

    assert "cannot be read" in run(cloud, "images", "add", str(tmp_path / "rot.qcow2")).stderr
    ident = cloud.asked("images", "add", str(tmp_path / "dyn.vhd"))["added"]["id"]

    stored = cloud.lab.on("n1", f"rbd export --no-progress images/{ident}@snap - | sha256sum")
    assert stored.split() == sh(tmp_path, "sha256sum <disk.raw").split()
    cloud.bob("images", "rm", "dyn", "--yes")
    assert rbd_images(cloud) <= before
