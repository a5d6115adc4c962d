"""A Linux guest without cloud-init that boots by UEFI only, and its installer.

It takes an address by DHCP, and prints its hardware on the serial console. Booted from its ISO, it
copies itself to the disk and reboots.
"""

from pathlib import Path

from bob.cloud import guest
from bob.images import store
from tests.disks import sh, uefi_disk

MODULES = (
    "virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci failover "
    "net_failover virtio_net virtio_blk scsi_common scsi_mod virtio_scsi sd_mod cdrom sr_mod isofs "
    "evdev button"
)
INIT = f"""#!/bin/busybox sh
/bin/busybox --install /bin
mkdir -p /proc /sys /cd /etc/acpi/PWRF; mount -t proc p /proc; mount -t sysfs s /sys
mount -t devtmpfs d /dev
for each in {MODULES}; do [ ! -e /$each.ko ] || insmod /$each.ko; done
sleep 2
if grep -q install /proc/cmdline; then
  for drive in /dev/sr?; do
    mount -r $drive /cd && dd if=/cd/disk of=/dev/vda bs=1M conv=fsync && reboot -f
  done
  poweroff -f
fi
printf '#!/bin/sh\\npoweroff -f' >/etc/acpi/PWRF/00000080
printf '#!/bin/sh\\n[ $1 != bound ] || ip address add $ip/$mask dev eth0' >/lease
chmod +x /lease /etc/acpi/PWRF/*; acpid -l /dev/null; ip link set eth0 up; udhcpc -q -s /lease
echo "ready: cores=$(nproc) firmware=$(ls /sys/firmware | grep efi) \\
tpm=$(ls /sys/firmware/acpi/tables | grep TPM) data=$(head -qc4 /dev/sd? 2>&- | grep -o kept) ."
exec sleep 1000000
"""


def disk(directory: Path, option: str = "") -> Path:
    guest.ensure(print)
    debian = store.built(guest._recipes().chain(guest.NAME))[-1].diff
    (directory / "init").write_text(INIT)
    sh(
        directory,
        f"""mkdir -p root/bin esp/EFI/BOOT esp/loader/entries
        install init root; cp /bin/busybox root/bin
        for each in {MODULES}; do
          find {debian}/usr/lib/modules -name "$each.ko*" -exec cp -t root {{}} +
        done
        find root -name '*.ko.xz' -exec busybox unxz -f {{}} +
        (cd root; find . | busybox cpio -o -H newc) >esp/initrd
        cp {debian}/boot/vmlinuz-* esp/linux
        cp /usr/lib/systemd/boot/efi/systemd-bootx64.efi esp/EFI/BOOT/BOOTX64.EFI
        printf 'linux /linux\\ninitrd /initrd\\noptions console=ttyS0 quiet {option}' \\
          >esp/loader/entries/linux.conf""",
    )
    return uefi_disk(directory)


def iso(directory: Path) -> Path:
    """A hybrid one, as distributions publish them."""
    disk(directory).rename(directory / "disk")
    disk(directory, "install")
    hybrid = "-efi-boot-part --efi-boot-image"
    sh(directory, f"xorrisofs -R {hybrid} -e esp.img -no-emul-boot -o linux.iso esp.img disk")
    return directory / "linux.iso"
