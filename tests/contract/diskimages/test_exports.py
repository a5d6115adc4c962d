"""Whatever an export describes is imported, or named in a warning."""

import hashlib
import zipfile

import pytest

from bob.diskimages import hardware, ovf, sources
from bob.diskimages.files import File
from bob.errors import Permanent, UsageError
from tests import disks
from tests.contract.diskimages.content import content
from tests.disks import MAC, item, sh

SPARSE = "qemu-img convert disk.raw -O vmdk"
FLAT = f"{SPARSE} -o subformat=monolithicFlat"
VMX = """.encoding = "windows-1252"
displayName = "Büro |22Süd|22"
guestOS = "windows9-64"
numvcpus = "6"
memSize = "6144"
firmware = "efi"
uefi.secureBoot.enabled = "TRUE"
vtpm.present = "TRUE"
sata0:0.present = "TRUE"
sata0:0.fileName = "C:\\VMs\\b.vmdk"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "a.vmdk"
scsi0:1.present = "FALSE"
scsi0:1.fileName = "removed.vmdk"
ide1:0.present = "TRUE"
ide1:0.deviceType = "cdrom-image"
ide1:0.fileName = "/isos/setup.iso"
serial0.present = "TRUE"
ethernet10.present = "TRUE"
ethernet10.addressType = "static"
ethernet10.address = "00:50:56:00:00:02"
ethernet2.present = "TRUE"
ethernet2.addressType = "generated"
ethernet2.generatedAddress = "00:0C:29:00:00:01"
"""
OVIRT = """<ovf:Envelope xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1/" xmlns:rasd="r"
 xmlns:xsi="x" ovf:version="0.9"><References><File ovf:href="g/disk.raw" ovf:id="i"/></References>
<Section xsi:type="ovf:DiskSection_Type">
<Disk ovf:diskId="i" ovf:fileRef="g/i" ovf:parentRef="" ovf:disk-interface="VirtIO_SCSI"/></Section>
<Content ovf:id="out" xsi:type="ovf:VirtualSystem_Type"><Name>db</Name><BiosType>3</BiosType>
<Section xsi:type="ovf:VirtualHardwareSection_Type">{}</Section></Content></ovf:Envelope>"""


@pytest.fixture
def read(tmp_path, raw, work):
    def made(script, *names, wanted=()):
        sh(tmp_path, script)
        return sources.read_all([str(tmp_path / each) for each in names], work, wanted=wanted)

    return made


@pytest.fixture
def described(tmp_path, read):
    def made(text, script="", **options):
        (tmp_path / "a.ovf").write_text(text)
        return read(f"for n in 1 2 3; do cp disk.raw $n; done; {script}", "a.ovf", **options)

    return made


def names(vm):
    return [each if isinstance(each, int) else each.file.name for each in vm.disks]


def warned(vm):
    return "\n".join(hardware.warnings(vm, hardware.Choices()))


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def test_an_ordinary_ovf_has_no_note(described):
    more = item(30, 15) + item(31, 14) + item(32, 24) + item(33, 1, ResourceSubType="vmware.vmci")

    assert described(disks.ovf("1", more=more))[0].notes == ()


# Archives and lists of files


@pytest.mark.parametrize("pack", ["python3 -m zipfile -c x *.vmdk", "mkdir x; mv *.vmdk x"])
def test_several_disks_are_refused_by_name(read, pack):
    with pytest.raises(UsageError, match=r"but: a\.vmdk, b\.vmdk$"):
        read(f"{SPARSE} a.vmdk; {FLAT} b.vmdk; {pack}", "x")


@pytest.mark.parametrize(
    "other", ["truncate -s 4K data.raw", "xorrisofs -o data.iso disk.raw", "echo '<a/>' >data.vbox"]
)
def test_an_unused_member_is_named(read, other):
    (vm,) = read(f"{SPARSE} a.vmdk; {other}; echo hi >README; tar -cf x a.vmdk data.* README", "x")

    assert names(vm) == ["a.vmdk"]
    assert "'data." in warned(vm) and "README" not in warned(vm)


def test_a_disk_beside_an_ova_in_a_zip_is_named(read, tmp_path):
    disks.ova(tmp_path, tmp_path / "disk.raw")

    assert "'disk.raw'" in warned(*read("python3 -m zipfile -c x vm.ova disk.raw", "x"))


def test_desktop_files_and_repeated_names_do_no_harm(read):
    clutter = "mkdir t; for f in .DS_Store README ._a.vmdk; do echo x | tee $f >t/$f; done"
    (vm,) = read(f"{clutter}; {SPARSE} t/a.vmdk; python3 -m zipfile -c x .DS_Store README t", "x")

    assert (names(vm), vm.notes) == (["a.vmdk"], ())


def test_an_ambiguous_part_is_refused(read, tmp_path):
    (tmp_path / "a.ovf").write_text(disks.ovf("a.vmdk"))

    with pytest.raises(UsageError, match=r"2 files are named 'a-flat\.vmdk'"):
        read(f"mkdir t; {FLAT} a.vmdk; cp a-flat.vmdk t; tar -cf x a.ovf *.vmdk t", "x")


@pytest.mark.parametrize(
    ("script", "given", "disk"),
    [
        (f"{FLAT} a.vmdk", "a.vmdk a-flat.vmdk", "a.vmdk"),
        (f"{FLAT} a.vmdk; echo x >a-ctk.vmdk", "a-ctk.vmdk a-flat.vmdk a.vmdk", "a.vmdk"),
        (f"{SPARSE} -o subformat=twoGbMaxExtentSparse a.vmdk", "a-s001.vmdk a.vmdk", "a.vmdk"),
        (f"{SPARSE} a; qemu-img create -f vmdk -b a -F vmdk b", "a b", "b"),
        ("qemu-img create -f qcow2 -b disk.raw -F raw b", "disk.raw b", "b"),
        ("ln -s disk.raw link", "disk.raw disk.raw link", "link"),
    ],
)
def test_a_disk_and_its_parts_are_one_disk(read, raw, script, given, disk):
    (vm,) = read(script, *given.split())

    assert (names(vm), content(vm.root) == raw) == ([disk], True)


def test_all_files_of_an_ovf_may_be_given(read, tmp_path):
    disks.ova(tmp_path, tmp_path / "disk.raw")

    (vm,) = read("", "vm-disk0.vmdk", "vm.mf", "vm.ovf")

    assert (names(vm), vm.cores) == (["vm-disk0.vmdk"], 2)


@pytest.mark.parametrize(
    ("encoding", "codec", "name"),
    [("GBK", "gbk", "数据"), ("Shift_JIS", "cp932", "表示"), ("windows-1251", "cp1251", "Почта")],
)
def test_a_descriptor_is_read_in_its_encoding(read, tmp_path, raw, encoding, codec, name):
    sh(tmp_path, f"{FLAT} a.vmdk; mv a-flat.vmdk {name}.vmdk")
    text = (tmp_path / "a.vmdk").read_text().replace("a-flat", name)
    (tmp_path / "a.vmdk").write_text(text.replace("CID", f'encoding="{encoding}"\nCID', 1), codec)

    assert content(read("", "a.vmdk")[0].root) == raw


def test_a_zip_from_windows_has_its_names_in_a_code_page(read, tmp_path, raw):
    sh(tmp_path, f"{FLAT} a.vmdk")
    with zipfile.ZipFile(tmp_path / "x", "w") as archive:
        archive.writestr("a.vmdk", (tmp_path / "a.vmdk").read_text().replace("a-flat", "数据"))
        archive.write(tmp_path / "a-flat.vmdk", "name.vmdk")
    packed = (tmp_path / "x").read_bytes()
    (tmp_path / "x").write_bytes(packed.replace(b"name.vmdk", "数据.vmdk".encode("gbk")))

    assert content(read("", "x")[0].root) == raw


@pytest.mark.parametrize(
    ("script", "message", "cure"),
    [
        ("echo '<?xml?><VirtualBox>' >x", "settings file", "pass its disks"),
        ("echo \"<domain type='kvm'>\" >x", "settings file", "pass its disks"),
        (r"printf 'cores: 2\nostype: l26\n' >x", "settings file", "pass its disks"),
        (r"printf 'VMA\0...' | zstd >x", "Proxmox backup", "vma extract"),
        (r"printf '7z\274\257' >x", "7-Zip", "Unpack"),
        ("touch ova.xml 0; tar -cf x ova.xml 0", "XVA", "OVA"),
        ("echo '<!DOCTYPE html>' >x", "web page", "qcow2"),
    ],
)
def test_a_foreign_format_is_named_with_a_way_on(read, script, message, cure):
    with pytest.raises(UsageError, match=message) as refusal:
        read(script, "x")

    assert cure in refusal.value.cure


# VMX


@pytest.mark.parametrize("source", ["vm", "vm/a.vmx", "vm.zip"])
def test_a_vmx_gives_all_of_its_vm(read, tmp_path, source):
    (tmp_path / "vm").mkdir()
    (tmp_path / "vm/a.vmx").write_text(VMX, "cp1252", newline="\r\n")

    (vm,) = read(f"{SPARSE} vm/a.vmdk; {FLAT} vm/B.vmdk; python3 -m zipfile -c vm.zip vm", source)

    assert (vm.name, vm.cores, vm.memory, vm.firmware) == ('Büro "Süd"', 6, 6144, "uefi")
    assert (names(vm), vm.secure_boot, vm.tpm) == (["a.vmdk", "B.vmdk"], True, True)
    assert vm.macs == ("00:0c:29:00:00:01", "00:50:56:00:00:02")
    assert vm.notes == ("not imported: the medium 'setup.iso', the serial port 'serial0'",)


def test_disks_of_one_name_on_two_datastores_are_refused(read, tmp_path):
    (tmp_path / "a.vmx").write_text(VMX.replace("b.vmdk", "a.vmdk"))

    with pytest.raises(UsageError, match="have the same file name"):
        read(f"{SPARSE} a.vmdk", "a.vmx")


# OVF


def drive(number, parent, unit, **more):
    return item(
        40 + number, 17, Parent=parent, AddressOnParent=unit, HostResource=f"ovf:/file/{number}",
        **more,
    )  # fmt: skip


def with_files(text, *hrefs, attributes=""):
    files = "".join(f'<File ovf:id="{each}" ovf:href="{each}" {attributes}/>' for each in hrefs)
    return text.replace("</References>", f"{files}</References>")


def test_media_devices_files_and_sections_are_named(described):
    more = item(30, 15, HostResource="ovf:/file/setup.iso") + item(31, 21, ElementName="COM1")
    own = "<EulaSection/><ProductSection><Property/></ProductSection></VirtualSystem>"
    text = with_files(disks.ovf("1", more=more), "setup.iso", "a.nvram")

    (vm,) = described(text.replace("</VirtualSystem>", own))

    for part in ("'setup.iso'", "'a.nvram'", "'COM1'", "EulaSection", "OVF properties"):
        assert part in warned(vm)


def test_nics_are_in_the_order_of_their_addresses(described):
    more = "".join(
        item(30 + n, 10, AddressOnParent=n, MACAddress=f"56:6f:00:00:00:{n:02}") for n in (10, 2, 1)
    )

    (vm,) = described(disks.ovf("1", more=more))

    assert vm.macs == (MAC, "56:6f:00:00:00:01", "56:6f:00:00:00:02", "56:6f:00:00:00:10")


@pytest.mark.parametrize(
    ("order", "expected"),
    [("", "1 2 3"), ('<vmw:BootOrderSection vmw:instanceId="43" vmw:type="disk"/>', "3 1 2")],
)
def test_disks_go_by_boot_order_and_controller(described, order, expected):
    more = item(5, 20, Address=0) + drive(2, 3, 1) + drive(3, 5, 0) + drive(1, 3, 0)
    text = with_files(disks.ovf(more=more), "1", "2", "3")

    (vm,) = described(text.replace("</VirtualSystem>", f"{order}</VirtualSystem>"))

    assert names(vm) == expected.split()


def test_a_repeated_instance_id_loses_no_disk(described):
    more = drive(1, 3, 0) + drive(2, 3, 1).replace(">42<", ">41<")

    assert names(*described(with_files(disks.ovf(more=more), "1", "2"))) == ["1", "2"]


@pytest.mark.parametrize(("kind", "tpm"), [("v2_0", True), ("None", False)])
def test_virtualbox_has_its_own_tpm(described, kind, tpm):
    own = f'<Machine><TrustedPlatformModule type="{kind}"/></Machine></VirtualSystem>'

    assert described(disks.ovf("1").replace("</VirtualSystem>", own))[0].tpm is tpm


def test_a_capacity_may_be_a_property(described):
    text = disks.ovf("1", more=item(30, 17, Parent=3, HostResource="ovf:/disk/empty"))
    own = '<ProductSection><Property ovf:key="data" ovf:value="8"/></ProductSection><Name>'

    (vm,) = described(text.replace('"3"', '"${data}"').replace("<Name>", own))

    assert names(vm) == ["1", 8]


def test_chunks_are_joined(described, raw):
    text = with_files(
        disks.ovf(more=drive(4, 3, 0)),
        "4",
        attributes=f'ovf:chunkSize="3000000" ovf:size="{len(raw)}"',
    )

    (vm,) = described(text, "split -b 3000000 -d -a 9 disk.raw 4.")

    assert content(vm.root) == raw
    with pytest.raises(UsageError, match="truncated"):
        described(text, "rm 4.000000001")


def test_ovirt_writes_ovf_0_9(described):
    items = (
        item(1, 3, num_of_sockets=2, cpu_per_socket=3),
        item(2, 4, VirtualQuantity=512, AllocationUnits="MegaBytes"),
        item(3, 17, HostResource="g/i"), item(4, 10, ResourceSubType=3, MACAddress=MAC),
    )  # fmt: skip

    (vm,) = described(OVIRT.format("".join(items).replace("InstanceID", "InstanceId")))

    assert (vm.name, vm.cores, vm.memory, vm.macs, vm.nic) == ("db", 6, 512, (MAC,), "virtio")
    assert (names(vm), vm.controller, vm.secure_boot) == (["disk.raw"], "VirtIO_SCSI", True)


def test_several_vms_are_read_all_or_by_name(described, tmp_path, work):
    def system(name, items):
        hardware = f"<VirtualHardwareSection>{items}</VirtualHardwareSection>"
        return f'<VirtualSystem ovf:id="{name}">{hardware}</VirtualSystem>'

    others = system("db", item(1, 3, VirtualQuantity=4) + drive(2, 0, 0)) + system("pxe", "")
    text = with_files(disks.ovf("1"), "2").replace("</Envelope>", f"{others}</Envelope>")

    web, db = described(text)

    assert (names(web), web.cores, web.firmware) == (["1"], 2, "uefi")
    assert (names(db), db.cores, db.firmware, db.macs, db.notes) == (["2"], 4, "", (), ())
    assert "the VM 'pxe'" in warned(web)
    assert described(text, "rm 1", wanted=["db"])[0].name == "db"
    with pytest.raises(UsageError, match="no VM named 'dc'"):
        described(text, wanted=["dc"])
    with pytest.raises(UsageError, match="describes 3 VMs"):
        ovf.read(File.of(tmp_path / "a.ovf"), lambda name: None, work)


@pytest.mark.parametrize("manifest", ["a.mf", "disk1.mf"])
@pytest.mark.parametrize(
    "line", ["SHA2-256(1)= {}", "sha256 (./1) = {}", "{}  1", "\ufeffSHA256(1)={}\r"]
)
def test_each_spelling_of_a_manifest_is_verified(described, tmp_path, raw, manifest, line):
    (tmp_path / manifest).write_text(line.format(sha256(raw)))
    assert described(disks.ovf("1"))[0].notes == ()

    (tmp_path / manifest).write_text(line.format(sha256(b"other")))
    with pytest.raises(Permanent, match="1 does not match the checksum"):
        described(disks.ovf("1"))


def test_an_ova_may_have_a_manifest_of_any_name(read, tmp_path):
    (tmp_path / "a.ovf").write_text(disks.ovf("a.vmdk"))
    (tmp_path / "disk1.mf").write_text(f"SHA256(a-flat.vmdk)= {sha256(b'other')}")

    with pytest.raises(Permanent, match=r"a-flat\.vmdk does not match"):
        read(f"{FLAT} a.vmdk; tar -cf x a.ovf disk1.mf *.vmdk", "x")


def test_what_a_manifest_cannot_verify_is_named(described, tmp_path):
    (tmp_path / "a.mf").write_text("CRC(1)= 0\n\nSHA1(gone)= 0\nSHA1(a.ovf)= 0\n")

    said = warned(*described(disks.ovf("1")))

    assert "line 1, 3 of the manifest a.mf" in said and "a.ovf was changed" in said


@pytest.mark.parametrize("prefix", ["sha256:", "SHA256=", "SHA2-256:"])
def test_a_sum_may_name_its_algorithm(tmp_path, raw, work, prefix):
    path = str(tmp_path / "disk.raw")

    assert sources.fetch(path, work, prefix + sha256(raw)).size == len(raw)
    with pytest.raises(Permanent, match="does not match"):
        sources.fetch(path, work, prefix + sha256(b""))
    with pytest.raises(UsageError, match="not a checksum"):
        sources.fetch(path, work, f"sha512:{sha256(raw)}")


@pytest.mark.parametrize(
    ("script", "fault"),
    [
        (r"printf '\125\252' | dd of=x bs=1 seek=510 conv=notrunc", "no partition table"),
        ("sgdisk -n 1 -h 1 x", "hybrid MBR"),
        ("sgdisk -n 1 x", ""),
        ("sgdisk -n 1 -m 1 x", ""),
    ],
)
def test_what_novas_safety_check_rejects_is_known(read, script, fault):
    (vm,) = read(f"truncate -s 4M x; {script}", "x")

    assert fault in vm.boot.mbr_fault and bool(fault) == bool(hardware.mbr_warning(vm))
