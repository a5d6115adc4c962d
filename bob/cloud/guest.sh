# Makes a disk that boots out of a layer of packages. Runs as root in mount and process namespaces of
# its own, which take mounts and processes away however this ends. In its environment:
#   LOWER UPPER WORK ROOT   folders of an overlay: the layer, what is added, where both are seen
#   RAW                     the disk to write; the parts of its loader go to WORK
#   RELEASE                 the release of Debian
#   LOGIN                   the user who may log in
#   FINISHED                metadata of a virtual machine that adds its checksums itself
set -eu

mount -t overlay overlay -o "lowerdir=$LOWER,upperdir=$UPPER,workdir=$WORK" "$ROOT"
cd "$ROOT"
export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin SOURCE_DATE_EPOCH=1700000000

# An empty one is filled at the first boot; without any, systemd would also apply its presets.
: > etc/machine-id
echo debian > etc/hostname
echo LANG=C.UTF-8 > etc/default/locale
echo 127.0.0.1 localhost > etc/hosts
echo 'LABEL=root / ext4 errors=remount-ro 0 0' > etc/fstab  # the initramfs checks it
cat > etc/apt/sources.list <<END
deb http://deb.debian.org/debian $RELEASE main
deb http://deb.debian.org/debian $RELEASE-updates main
deb http://deb.debian.org/debian-security $RELEASE-security main
END
ln -sf ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
rm -f -- *.old

chroot . useradd --create-home --shell /bin/bash --groups adm,sudo "$LOGIN"
echo "$LOGIN ALL=(ALL) NOPASSWD:ALL" > etc/sudoers.d/90-login
chmod 440 etc/sudoers.d/90-login

# For NICs of which the configuration drive says nothing.
cat > etc/systemd/network/80-dhcp.network <<'END'
[Match]
Type=ether

[Network]
DHCP=ipv4

[DHCPv4]
UseMTU=yes
END

# cloud-init needs Python four times, which takes minutes on emulated processors. So address, name and
# the owner's key are put into place before it, and it does all else while people can log in already.
cat > usr/local/sbin/first-login <<'END'
#!/usr/bin/python3 -IS
"""Host keys, name, addresses and the owner's key of a new virtual machine: one with another id.

Without a configuration drive cloud-init asks the network for all this."""

import array
import fcntl
import json
import os
import socket
import struct
import subprocess
import time

DRIVE, STAMP, USER = "/run/config-2", "/etc/ssh/host_keys_of", "LOGIN"
FOLDER = f"{DRIVE}/openstack/latest"
NETWORKS = "/etc/systemd/network"
HOSTS = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n"


def read(path):
    try:
        with open(path) as file:
            return file.read().strip()
    except OSError:
        return ""


def run(*argv):
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True).stdout.strip()


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


def drive():
    for attempt in range(50):
        if found := run("blkid", "-L", "config-2"):
            return found
        if not attempt:  # it may be a CD
            run("modprobe", "-qa", "ata_piix", "sr_mod")
        time.sleep(0.1)


def network(number, net, link, common):
    dns = [s["address"] for s in (*net.get("services", ()), *common) if s.get("type") == "dns"]
    yield f"[Match]\nMACAddress={link['ethernet_mac_address']}\n"
    if link.get("mtu"):
        yield f"[Link]\nMTUBytes={link['mtu']}\n"
    yield "[Network]"
    yield from (f"DNS={address}" for address in dict.fromkeys(dns))
    yield f"\n[Address]\nAddress={net['ip_address']}{length(net.get('netmask'))}\n"
    for route in net.get("routes", ()):
        to = f"{route['network']}{length(route['netmask'])}"
        yield f"[Route]\nDestination={to}\nGateway={route['gateway']}\n"


def finish_packets():
    """Leave no checksum to hardware, now and after each boot: the next switch may be a program."""
    os.makedirs(f"{NETWORKS}/99-default.link.d", exist_ok=True)
    write(f"{NETWORKS}/99-default.link.d/finish.conf", "[Link]\nTransmitChecksumOffload=no\n")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for _, nic in socket.if_nameindex():
            value = array.array("I", [0x17, 0])  # ETHTOOL_STXCSUM
            request = struct.pack("16sP", nic.encode(), value.buffer_info()[0])
            try:
                fcntl.ioctl(asked, 0x8946, request)
            except OSError:
                pass  # the loopback


def length(mask):
    """/24 of 255.255.255.0; nothing when the address has it already."""
    if not mask or ":" in mask:
        return ""
    return f"/{sum(bin(int(part)).count('1') for part in mask.split('.'))}"


def main():
    machine = read("/sys/class/dmi/id/product_uuid") or "unknown"
    if read(STAMP) == machine:
        return
    for name in os.listdir("/etc/ssh"):
        if name.startswith("ssh_host_"):
            os.unlink(f"/etc/ssh/{name}")
    key = "/etc/ssh/ssh_host_ed25519_key"
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-C", "", "-f", key], check=True)
    write(STAMP, machine)
    for name in os.listdir(NETWORKS):
        if name.startswith("10-drive"):
            os.unlink(f"{NETWORKS}/{name}")
    disk = drive()
    if not disk:
        return
    os.makedirs(DRIVE, exist_ok=True)
    subprocess.run(["mount", "-o", "ro", disk, DRIVE], check=True)
    try:
        data = json.loads(read(f"{FOLDER}/meta_data.json") or "{}")
        net = json.loads(read(f"{FOLDER}/network_data.json") or "{}")
    finally:
        run("umount", DRIVE)
    links = {link["id"]: link for link in net.get("links", ())}
    for number, each in enumerate(net.get("networks", ())):
        if each.get("type") in ("ipv4", "ipv6") and each.get("link") in links:
            lines = network(number, each, links[each["link"]], net.get("services", ()))
            write(f"{NETWORKS}/10-drive-{number}.network", "\n".join(lines))
    if (data.get("meta") or {}).get("FINISHED"):
        finish_packets()
    if name := data.get("hostname", "").partition(".")[0]:
        write("/etc/hostname", f"{name}\n")
        write("/proc/sys/kernel/hostname", name)
        write("/etc/hosts", f"127.0.1.1 {name}\n{HOSTS}")
    home = f"/home/{USER}/.ssh"
    run("install", "-d", "-m", "700", "-o", USER, "-g", USER, home)
    keys = [text.strip() for text in (data.get("public_keys") or {}).values()]
    write(f"{home}/authorized_keys", "".join(f"{text}\n" for text in keys))
    run("chown", f"{USER}:{USER}", f"{home}/authorized_keys")


main()
END
sed -i "s/LOGIN/$LOGIN/g; s/FINISHED/$FINISHED/g" usr/local/sbin/first-login
chmod 755 usr/local/sbin/first-login
# On a host whose processors are busy a start takes minutes: what has begun is not given up.
mkdir -p etc/systemd/system.conf.d
cat > etc/systemd/system.conf.d/patience.conf <<'END'
[Manager]
DefaultTimeoutStartSec=15min
DefaultDeviceTimeoutSec=15min
END
cat > etc/systemd/system/first-login.service <<'END'
[Unit]
Description=Let the owner of a new virtual machine log in
DefaultDependencies=no
After=systemd-remount-fs.service
Wants=network-pre.target
Before=network-pre.target ssh.service
Conflicts=shutdown.target

[Service]
Type=oneshot
Nice=-10
ExecStart=/usr/local/sbin/first-login

[Install]
WantedBy=ssh.service
END
# Nothing of these has to be there before one can log in.
# In Debian 13, the stages of cloud-init only signal one process, which has to run first.
[ "$RELEASE" = bookworm ] && stages=cloud-init || stages='cloud-init-main cloud-init-network'
for unit in cloud-init-local $stages systemd-resolved systemd-timesyncd; do
    sed -e '/^Before=cloud-init-local/b' -e '/^Before=/d' -e 's/^DefaultDependencies=no/After=ssh.service/' \
        -e 's/^WantedBy=sys.*/WantedBy=multi-user.target/' \
        "lib/systemd/system/$unit.service" > "etc/systemd/system/$unit.service"
done
sed -i 's/^\[Service\]/&\nNice=10/' etc/systemd/system/cloud-init*.service
cat > etc/cloud/cloud.cfg.d/95-bob.cfg <<END
datasource_list: [ConfigDrive, OpenStack, None]
network: {config: disabled}
locale: C.UTF-8
ssh_deletekeys: false
ssh_genkeytypes: [ed25519]
no_ssh_fingerprints: true
system_info:
  default_user: {name: $LOGIN}
cloud_init_modules: [bootcmd, write-files, growpart, resizefs, disk_setup, mounts, set_hostname,
  update_hostname, update_etc_hosts, ca-certs, users-groups, ssh]
cloud_config_modules: [ssh-import-id, locale, set-passwords, apt-configure, ntp, timezone, runcmd]
cloud_final_modules: [package-update-upgrade-install, write-files-deferred, scripts-vendor,
  scripts-per-once, scripts-per-boot, scripts-per-instance, scripts-user, phone-home, final-message,
  power-state-change]
END
echo 'policy: enabled' > etc/cloud/ds-identify.cfg

chroot . systemctl --quiet disable systemd-resolved systemd-timesyncd
chroot . systemctl --quiet enable systemd-networkd systemd-resolved systemd-timesyncd first-login \
    serial-getty@ttyS0
mkdir -p etc/systemd/system/multi-user.target.wants etc/systemd/system-generators
ln -s /lib/systemd/system/cloud-init.target etc/systemd/system/multi-user.target.wants/
for each in cloud-init systemd-gpt-auto systemd-bless-boot systemd-hibernate-resume \
    systemd-integritysetup systemd-veritysetup systemd-system-update systemd-ssh systemd-tpm2; do
    ln -s /dev/null "etc/systemd/system-generators/$each-generator"
done
chroot . systemctl --quiet disable systemd-networkd-wait-online
# What a virtual machine has no use for, and what the kernel loads when it is asked for.
chroot . systemctl --quiet mask modprobe@.service e2scrub_reap.service e2scrub_all.timer \
    systemd-pstore.service dev-hugepages.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
    sys-kernel-config.mount sys-fs-fuse-connections.mount systemd-binfmt.service \
    proc-sys-fs-binfmt_misc.automount keyboard-setup.service getty-static.service systemd-update-utmp.service \
    systemd-update-utmp-runlevel.service
mkdir -p etc/systemd/system/ssh.service.d
printf '[Service]\nExecStartPre=\n' > etc/systemd/system/ssh.service.d/quick.conf

# Unlike systemd, wd_keepalive never waits for the disk, so a storage outage resets no VM.
printf '%s\n' 'watchdog-device = /dev/watchdog' 'watchdog-timeout = 60' 'interval = 10' \
    'realtime = yes' >> etc/watchdog.conf
chroot . systemctl --quiet mask watchdog.service
cat > etc/systemd/system/wd_keepalive.service <<'END'
[Unit]
Description=Feed the watchdog

[Service]
Type=forking
PIDFile=/run/wd_keepalive.pid
ExecStart=/usr/sbin/wd_keepalive
Restart=on-failure
OOMScoreAdjust=-1000
END
echo 'KERNEL=="watchdog0", TAG+="systemd", ENV{SYSTEMD_WANTS}+="wd_keepalive.service"' \
    > etc/udev/rules.d/90-keepalive.rules

# Only what the disk needs: to look for every device takes as long as the kernel's own start.
printf 'MODULES=list\nCOMPRESS=gzip\nFSTYPE=ext4\n' > etc/initramfs-tools/conf.d/disk
printf '%s\n' virtio_pci virtio_blk virtio_scsi sd_mod sr_mod virtio_net > etc/initramfs-tools/modules
mkdir -p etc/initramfs-tools/scripts/init-top etc/initramfs-tools/scripts/init-bottom
cat > etc/initramfs-tools/scripts/init-top/udev <<'END'
#!/bin/sh
END
cat > etc/initramfs-tools/scripts/init-bottom/udev <<'END'
#!/bin/sh
[ "$1" = prereqs ] || mount -n -o move /dev "$rootmnt/dev"
END
chmod 755 etc/initramfs-tools/scripts/*/udev
mount -t proc proc proc
mount --bind /dev dev
chroot . update-initramfs -u > /dev/null
umount proc dev

# The watchdog fires first, so that the host reports a panic. The timeout is for VMs without one.
mkdir -p boot/grub
cat > boot/grub/grub.cfg <<'END'
linux /vmlinuz root=LABEL=root ro console=tty0 console=ttyS0,115200 quiet panic=180
initrd /initrd.img
boot
END
chroot . grub-mkimage --format=i386-pc --prefix='(hd0,msdos1)/boot/grub' \
    biosdisk part_msdos ext2 linux normal configfile > "$WORK/core.img"
cp usr/lib/grub/i386-pc/boot.img "$WORK/boot.img"
touch etc/.updated var/.updated  # nothing has changed since the packages were installed

kilobytes=$(du -sk --apparent-size . | cut -f1)
files=$(find . | wc -l)
# With room for the system to start before the disk is grown.
size=$(((kilobytes * 115 / 100 + files * 2 + 131072) / 1024))
truncate -s 0 "$RAW"
truncate -s $((size + 1))M "$RAW"
mke2fs -q -t ext4 -L root -m 1 -J size=64 -E offset=1048576,lazy_itable_init=0 -d . "$RAW" "${size}M"
