#!/bin/sh
# PID 1 of the deploy ramdisk: sets up disks and networking, and keeps Ironic's agent running.
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8 HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /run
exec < /dev/console > /dev/console 2>&1
hostname agent
/usr/lib/systemd/systemd-udevd --daemon
udevadm trigger --action=add --type=subsystems
udevadm trigger --action=add --type=devices
udevadm settle --timeout=120
# The agent adds a UEFI boot entry.
[ ! -d /sys/firmware/efi ] || mount -t efivarfs efivarfs /sys/firmware/efi/efivars
ip link set lo up
# Run DHCP in parallel, so that an unplugged NIC does not delay the others.
for nic in /sys/class/net/*; do
    [ ! -e "$nic/device" ] || udhcpc -i "${nic##*/}" -b -t 20 -T 3 &
done
# The agent runs these commands. Both are symlinks to systemctl, and systemd is not running.
for verb in poweroff reboot; do
    rm -f "/usr/sbin/$verb"
    printf '#!/bin/sh\nsync\nexec busybox %s -f\n' "$verb" > "/usr/sbin/$verb"
    chmod 755 "/usr/sbin/$verb"
done
while :; do
    python3 -c 'from ironic_python_agent.cmd.agent import run; run()'
    sleep 3
done
