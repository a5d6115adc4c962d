"""A small Linux guest with SSH and the QEMU guest agent, which boots in seconds without KVM.

Its programs come from the Debian guest. The user is root, and /root is on its disk.
"""

from pathlib import Path

from bob.cloud import guest
from bob.images import building
from tests.disks import sh

NAME = "small-linux"
SIZE = ("--image", NAME, "--memory", "192MB", "--disk", "1")
MODULES = "virtio_pci virtio_blk virtio_net virtio_console ata_piix sr_mod isofs evdev button nfsv4"
PROGRAMS = (
    "/usr/sbin/sshd /usr/lib/openssh/sshd-session /usr/lib/openssh/sshd-auth /usr/sbin/qemu-ga "
    "/usr/bin/flock"
)
# The switch of emulated hosts cannot complete checksums.
INIT = r"""#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc p /proc; mount -t sysfs s /sys; mount -t devtmpfs d /dev
for each in $(cat /modules); do
  case $each in *virtio_net*) insmod $each csum=0 ;; *) insmod $each ;; esac
done
mount /dev/vda1 /root
until mount -r /dev/sr0 /cd; do sleep 0.2; done
grep -Eo '(ssh|ecdsa)-[a-z0-9-]+ [A-Za-z0-9+/=]*' /cd/openstack/latest/meta_data.json >>/root/.keys
cp /root/.keys /etc/ssh/keys
umount /cd
printf '#!/bin/sh\nsync; poweroff -f' >/etc/acpi/PWRF/00000080
printf '#!/bin/sh\n[ $1 = bound ] || exit 0
ip link set eth0 mtu ${mtu:-1500}
ip address add $ip/$mask dev eth0; ip route add default via $router' >/lease
chmod +x /lease /etc/acpi/PWRF/*
acpid -l /dev/null; ip link set eth0 up; udhcpc -O mtu -q -T 1 -t 600 -s /lease
printf '#!/bin/sh\n[ $1 = thaw ] || sleep $(cat /root/freeze-seconds || echo 0)' >/hook
chmod +x /hook; /usr/sbin/qemu-ga -d -t /run -f /run/agent -F/hook -p /dev/vport*
/usr/sbin/sshd
while :; do sleep 1000000; done
"""
SSHD = """HostKey /etc/ssh/host
AuthorizedKeysFile /etc/ssh/keys
KexAlgorithms curve25519-sha256
StrictModes no
PerSourcePenalties no
"""
GRUB = """linux /linux console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check
initrd /initrd
boot
"""


def disk(directory: Path, programs: str = "", script: str = "") -> Path:
    """`programs` are more of Debian's, and `script` changes the root file system in `ram`."""
    debian = building.build(guest._recipes(), [guest.NAME], fresh=False, say=print)[-1].diff
    for name, text in {"init": INIT, "sshd_config": SSHD, "grub.cfg": GRUB}.items():
        (directory / name).write_text(text)
    sh(
        directory,
        f"""mkdir -p boot ram/{{bin,cd,dev,etc/{{acpi/PWRF,ssh}},proc,root,run/sshd,sys,var/run}}
        install init ram; cp /bin/busybox ram/bin; cp sshd_config ram/etc/ssh
        printf 'root:x:0:0::/root:/bin/sh\\nsshd:x:1:1::/:/bin/false\\n' >ram/etc/passwd
        ssh-keygen -qt ed25519 -N '' -f ram/etc/ssh/host
        chroot {debian} modprobe -aD -S $(ls {debian}/usr/lib/modules) {MODULES} |
          awk '$1 == "insmod" && !seen[$2]++ {{ print $2 }}' >ram/modules
        libraries=$(for each in {PROGRAMS} {programs}; do
          chroot {debian} env LD_TRACE_LOADED_OBJECTS=1 $each
        done | grep -o '/[^ ]*' | sort -u)
        chroot {debian} tar -ch {PROGRAMS} {programs} $libraries $(cat ram/modules) | tar -xC ram
        find ram -name '*.ko.xz' -exec busybox unxz {{}} +; sed -i 's/[.]xz$//' ram/modules
        {script}
        (cd ram; find . | busybox cpio -o -H newc) >boot/initrd
        cp {debian}/boot/vmlinuz-* boot/linux; cp grub.cfg boot
        chroot {debian} grub-mkimage -O i386-pc -p '(hd0,msdos1)/' \\
          biosdisk part_msdos ext2 linux normal >core.img
        truncate -s 65M small.raw
        mke2fs -qt ext4 -b 4096 -E offset=1048576 -d boot small.raw 64M""",
    )
    stages = debian / "usr/lib/grub/i386-pc/boot.img", directory / "core.img"
    guest.make_bootable(directory / "small.raw", *(each.read_bytes() for each in stages))
    return directory / "small.raw"


def add(cloud, directory: Path) -> None:
    """Add its image to a cloud, unless it is there."""
    if NAME not in cloud.bob("images", "ls", "--vm").split():
        cloud.bob("images", "add", str(disk(directory)), "--name", NAME, "--user", "root")
