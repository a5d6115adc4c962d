"""OVA and OVF."""

import pytest

from bob.diskimages import sources
from bob.errors import Permanent, UsageError
from tests.contract.diskimages.content import content
from tests.disks import MAC, item, ova, ovf, sh


@pytest.fixture
def read(tmp_path, raw, work):
    def described(text, encoding="utf-8"):
        (tmp_path / "other.ovf").write_text(text, encoding)
        return sources.read([str(tmp_path / "other.ovf")], work)

    return described


@pytest.mark.parametrize("name", ["vm.ova", "vm.ovf", "vm.zip", "vm.ova.gz"])
def test_all_of_the_vm_is_kept(tmp_path, raw, work, name):
    (data := tmp_path / "data.raw").write_bytes(b"data" * 2**18)
    ova(tmp_path, data, tmp_path / "disk.raw")
    sh(tmp_path, "gzip -1k vm.ova; python3 -m zipfile -c vm.zip vm.ova")

    vm = sources.read([str(tmp_path / name)], work)

    assert (vm.name, vm.cores, vm.memory, vm.firmware) == ("Old Server", 2, 384, "uefi")
    assert vm.macs == (MAC,)
    assert list(map(content, vm.disks)) == [raw, data.read_bytes()]
    assert (vm.root.file.path.parent == tmp_path) == (name in ("vm.ova", "vm.ovf"))


def test_a_damaged_ova_is_refused(tmp_path, raw, work):
    file = ova(tmp_path, tmp_path / "disk.raw")
    sh(tmp_path, "echo rot | dd of=vm.ova bs=1M seek=1 conv=notrunc")
    with pytest.raises(Permanent, match=r"vm-disk0\.vmdk does not match the checksum"):
        sources.read([str(file)], work)
    sh(tmp_path, "truncate -s 1M vm.ova")
    with pytest.raises(UsageError, match="truncated"):
        sources.read([str(file)], work)


def test_empty_and_compressed_disks_secure_boot_and_a_tpm(read, tmp_path, raw):
    sh(tmp_path, "gzip -1 <disk.raw >'my disk.gz'")
    more = item(20, 17, Parent=3, AddressOnParent=5, HostResource="ovf:/disk/empty")
    more += item(21, 1, ResourceSubType="vmware.vtpm") + item(22, 10)
    more += '<vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="true"/>'

    vm = read(ovf("my%20disk.gz", more=more), "utf-16")

    assert (content(vm.root) == raw, vm.disks[1:], vm.macs) == (True, (3,), (MAC, ""))
    assert (vm.secure_boot, vm.tpm) == (True, True)


def test_virtualbox_has_its_own_units_and_sections(read):
    own = (
        '<Machine><Firmware type="EFI64"/><Network><Adapter enabled="true" MACAddress='
        '"080027ABCDEF"/><Adapter MACAddress="080027000000"/></Network></Machine></VirtualSystem>'
    )
    text = ovf("disk.raw").replace("byte * 2^20", "MegaBytes").replace('"firmware"', '"other"')

    vm = read(text.replace("</VirtualSystem>", own))

    assert (vm.memory, vm.firmware, vm.macs) == (384, "uefi", ("08:00:27:ab:cd:ef",))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("?>", '?><!DOCTYPE a [<!ENTITY b "c">]>', "DOCTYPE"),
        ("</Envelope>", "", r"line \d+"),
        ("disk.raw", "gone.vmdk", "needs the file 'gone.vmdk'"),
        ('.raw"', '.raw" ovf:size="99999999"', "truncated"),
        ("disk/d0", "disk/d9", "'d9' is missing"),
        (">384<", ">lots<", "'lots' is not a quantity"),
        ("00:50:56", "01:50:56", "not a unicast MAC"),
        ("</Envelope>", "<VirtualSystem/></Envelope>", "describes 2 VMs"),
        ("</References>", '<File ovf:id="f0" ovf:href="b"/></References>', "have the id 'f0'"),
    ],
)
def test_a_wrong_descriptor_is_refused(read, old, new, message):
    with pytest.raises(UsageError, match=message):
        read(ovf("disk.raw").replace(old, new))
