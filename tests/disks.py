"""Disks and appliances for tests, made with the programs that people make them with."""

import hashlib
import subprocess
from pathlib import Path

MAC = "00:50:56:9a:12:34"
CIM = "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"


def sh(directory: Path, script: str) -> str:
    done = subprocess.run(["bash", "-ec", script], cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def uefi_disk(directory: Path, *, bios_too: bool = False) -> Path:
    """A GPT disk whose ESP, esp.img, holds the directory `esp`."""
    sh(
        directory,
        "rm -f esp.img uefi.raw; truncate -s 30M esp.img; mformat -i esp.img ::; "
        "mcopy -s -i esp.img esp/* ::; truncate -s 34M uefi.raw; "
        f"sgdisk -n 1:2048:+30M -t 1:ef00 {'-n 2:0:+1M -t 2:ef02' * bios_too} uefi.raw; "
        "dd if=esp.img of=uefi.raw bs=1M seek=1 conv=notrunc,sparse; "
        "printf 'boot code' | dd of=uefi.raw conv=notrunc",
    )
    return directory / "uefi.raw"


def item(ident: int, kind: int, **fields: object) -> str:
    fields |= {"InstanceID": ident, "ResourceType": kind}
    return f"<Item>{''.join(f'<rasd:{k}>{v}</rasd:{k}>' for k, v in fields.items())}</Item>"


def ovf(*files: str, more: str = "") -> str:
    """In the style of vSphere: 2 cores, 384 MB, UEFI, one NIC."""
    numbered = list(enumerate(files))
    drives = (
        item(10 + n, 17, Parent=3, AddressOnParent=n, HostResource=f"ovf:/disk/d{n}")
        for n, _ in reversed(numbered)
    )
    return f"""<?xml version="1.0"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:rasd="{CIM}"
 xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:vmw="http://www.vmware.com/schema/ovf">
<References>{"".join(f'<File ovf:id="f{n}" ovf:href="{f}"/>' for n, f in numbered)}</References>
<DiskSection>
{"".join(f'<Disk ovf:diskId="d{n}" ovf:fileRef="f{n}"/>' for n, _ in numbered)}
<Disk ovf:diskId="empty" ovf:capacity="3" ovf:capacityAllocationUnits="byte * 2^30"/>
</DiskSection>
<VirtualSystem ovf:id="vm"><Name>Old Server</Name>
<OperatingSystemSection ovf:id="96" vmw:osType="debian12_64Guest"/>
<VirtualHardwareSection>
{item(1, 3, VirtualQuantity=2)}{item(2, 4, VirtualQuantity=384, AllocationUnits="byte * 2^20")}
{item(3, 6, Address=0, ResourceSubType="VirtualSCSI")}{item(4, 10, Address=MAC.upper())}
{"".join(drives)}{more}
<vmw:Config vmw:key="firmware" vmw:value="efi"/>
</VirtualHardwareSection></VirtualSystem></Envelope>
"""


def ova(directory: Path, *disks: Path) -> Path:
    """With stream-optimized copies of raw disks, and a manifest."""
    names = [f"vm-disk{number}.vmdk" for number in range(len(disks))]
    manifest = ""
    for name, disk in zip(names, disks, strict=True):
        sh(directory, f"qemu-img convert -f raw -O vmdk -o subformat=streamOptimized {disk} {name}")
        digest = hashlib.sha256((directory / name).read_bytes()).hexdigest()
        manifest += f"SHA256({name})= {digest}\n"
    (directory / "vm.mf").write_text(manifest)
    (directory / "vm.ovf").write_text(ovf(*names))
    sh(directory, f"tar --format=ustar -cf vm.ova vm.ovf vm.mf {' '.join(names)}")
    return directory / "vm.ova"
