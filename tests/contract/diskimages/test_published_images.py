"""Images as they are published, read with the real QEMU."""

import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

from bob.diskimages import hardware, sources
from bob.diskimages.reader import reading
from bob.errors import UsageError
from tests.contract.diskimages.content import content
from tests.disks import sh, uefi_disk

CONVERT = "qemu-img convert disk.raw"
OVERLAY = f"{CONVERT} -O qcow2 base.qcow2; qemu-img create -f qcow2 -b base.qcow2 -F qcow2 image"
FLAT = f"{CONVERT} -O vmdk -o subformat=monolithicFlat image"
SINGLE = {
    "qcow2": f"{CONVERT} -O qcow2 image",
    "qcow2 compressed": f"{CONVERT} -O qcow2 -c image",
    "vmdk": f"{CONVERT} -O vmdk image",
    "vmdk stream": f"{CONVERT} -O vmdk -o subformat=streamOptimized image",
    "vhd": f"{CONVERT} -O vpc -o force_size image",
    "vhd fixed": f"{CONVERT} -O vpc -o force_size,subformat=fixed image",
    "vhdx": f"{CONVERT} -O vhdx image",
    "vdi": f"{CONVERT} -O vdi image",
    "raw xz": "xz -0 <disk.raw >image",
    "raw gzip": "gzip -1 <disk.raw >image",
    "raw bzip2": "bzip2 -1 <disk.raw >image",
    "raw zstd": "(head -c 1M disk.raw | zstd; tail -c +1048577 disk.raw | zstd) >image",
    "raw zip": "echo hi >README; python3 -m zipfile -c image README disk.raw",
    "raw sparse tar": "fallocate -d disk.raw; tar -Sczf image disk.raw",
}
SEVERAL = {
    "qcow2 overlay": OVERLAY,
    "qcow2 moved overlay": f"{OVERLAY}; qemu-img rebase -u -F qcow2 -b /old/base.qcow2 image",
    "vmdk flat": FLAT,
    "vmdk from Windows": f"{FLAT}; sed -i 's/$/\\r/; 1s/^/\\xef\\xbb\\xbf/' image",
    "vmdk of ESXi": f"{FLAT}; sed -i 's/FLAT \\(.*\\) 0/VMFS \\1/; s/monolithicFlat/vmfs/' image",
    "vmdk flat in tar": f"{FLAT}.vmdk; tar -cf image image*.vmdk; rm *.vmdk",
    "vmdk split": f"{CONVERT} -O vmdk -o subformat=twoGbMaxExtentSparse image",
    "vmdk snapshot": f"{FLAT}.vmdk; qemu-img create -f vmdk -b image.vmdk -F vmdk image",
}


@pytest.fixture
def made(tmp_path, raw, work):
    def read(script):
        sh(tmp_path, script)
        return sources.read([str(tmp_path / "image")], work)

    return read


@pytest.fixture
def url(tmp_path):
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as web:
        threading.Thread(target=web.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{web.server_port}"
        web.shutdown()


@pytest.mark.parametrize("kind", SINGLE | SEVERAL)
def test_each_format_gives_the_same_disk_without_its_hole(made, raw, kind):
    disk = made((SINGLE | SEVERAL)[kind]).root

    assert (disk.format, content(disk) == raw) == (kind.split()[0], True)
    with reading(disk) as reader:
        assert sum(len(data) for _, data in reader.data()) == len(raw) // 2


@pytest.mark.parametrize("cut", ["1500000", "100", "-3000"])
@pytest.mark.parametrize("kind", SINGLE)
def test_a_download_that_broke_off_is_refused(made, kind, cut):
    # QEMU pads a stream-optimized file to a whole grain.
    size = "-40000" if (kind, cut) == ("vmdk stream", "-3000") else cut
    with pytest.raises(UsageError, match=r"truncated|not a bootable"):
        made(f"{SINGLE[kind]}; truncate -s {size} image")


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (f"{OVERLAY}; rm base.qcow2", "needs the file 'base.qcow2'"),
        (f"{OVERLAY}; truncate -s 1M base.qcow2", "base.qcow2 is truncated"),
        (f"{OVERLAY}; qemu-img rebase -u -F qcow2 -b image image", "loop"),
        (f"{OVERLAY}; gzip image; mv image.gz image", "needs the file 'base.qcow2'"),
        (f"{FLAT}; rm image-flat", "needs the file 'image-flat'"),
        (f"{FLAT}; truncate -s 1M image-flat", "image-flat is truncated"),
        (f"{FLAT}; mkdir x; mv image-flat x; sed -i s,image-flat,$PWD/x/\\&, image", "not beside"),
        ("qemu-img create -f qcow2 -o data_file=data image 1M", "external file"),
        ("qemu-img create -f qcow2 image 100T", "size of 102400 GiB"),
        ("truncate -s 9M image; sgdisk -n 1 image; truncate -s 5M image", "truncated"),
        ("xorrisofs -o image disk.raw; truncate -s 4M image", "truncated"),
        ("tar -Pcf image $PWD/disk.raw", "leads out of the archive"),
        ("tar -Pczf image --transform s,^,../, disk.raw", "leads out of the archive"),
        ("ln -s disk.raw link; tar -cf image link", "is a link"),
        ("truncate -s 5T disk.raw; tar -Scf image disk.raw", "more than the limit of 1 GiB"),
        ("truncate -s 1100M disk.raw; zstd -1 disk.raw -o image", "more than the limit"),
        ("truncate -s 1100M disk.raw; cat disk.raw | zstd -1 >image", "more than the limit"),
        ("head -c 9M /dev/zero | gzip >image", "not a bootable disk"),
        ("cp disk.raw b.raw; tar -cf image *.raw", "but: b.raw, disk.raw"),
        ("mkfifo image", "not a regular file"),
    ],
)
def test_what_cannot_be_used_is_named(made, script, message):
    with pytest.raises(UsageError, match=message):
        made(script)


def test_a_compressed_download_is_unpacked_into_a_sparse_file(tmp_path, raw, work, url):
    checksum = sh(tmp_path, "xz -0 <disk.raw | tee 'my disk.img.xz' | sha256sum").split()[0]

    guest = sources.read([f"{url}/my%20disk.img.xz"], work, checksum)

    assert (guest.name, content(guest.root) == raw) == ("my disk", True)
    assert guest.root.file.path.stat().st_blocks * 512 < 0.6 * len(raw)


def test_a_download_never_makes_bob_read_a_local_file(tmp_path, raw, work, url, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sh(tmp_path, "qemu-img create -f qcow2 -b $PWD/disk.raw -F raw image")

    with pytest.raises(UsageError, match="not beside it"):
        sources.read([f"{url}/image"], work)


@pytest.mark.parametrize(("bios_too", "firmware"), [(False, "uefi"), (True, "bios")])
@pytest.mark.parametrize(("loader", "arch"), [("BOOTX64", "x86_64"), ("BOOTAA64", "aarch64")])
def test_firmware_and_architecture_come_from_the_disk(
    made, tmp_path, bios_too, firmware, loader, arch
):
    sh(tmp_path, f"mkdir -p esp/EFI/BOOT; touch esp/EFI/BOOT/{loader}.EFI")
    guest = made(f"qemu-img convert -c -O qcow2 {uefi_disk(tmp_path, bios_too=bios_too)} image")

    found = hardware.properties(guest, hardware.Choices(), installed=False)

    assert (found.get("hw_firmware_type", "bios"), found["architecture"]) == (firmware, arch)


@pytest.mark.parametrize(
    ("options", "boots"),
    [
        ("", (False, False)),
        ("-e disk.raw -no-emul-boot", (False, True)),
        ("-b disk.raw -no-emul-boot -eltorito-alt-boot -e disk.raw -no-emul-boot", (True, True)),
    ],
)
def test_an_iso_tells_its_firmware(made, options, boots):
    guest = made(f"xorrisofs {options} -o image disk.raw")

    assert (guest.root.format, (guest.boot.bios, guest.boot.uefi)) == ("iso", boots)
