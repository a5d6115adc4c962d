title: Ironic's deploy ramdisk
base: base
packages:
  - linux-image-amd64
  - python3-cryptography
  - python3-ironic-lib
  - python3-netifaces
  - python3-oslo.log
  - python3-oslo.service
  - python3-pint
  - python3-psutil
  - python3-pyudev
  - python3-tooz
  - python3-werkzeug
  - udev
  - udhcpc
  - bsdextrautils
  - cpio
  - zstd
  - dmidecode
  - dosfstools
  - efibootmgr
  - ethtool
  - fdisk
  - gdisk
  - hdparm
  - iproute2
  - ipmitool
  - lshw
  - mdadm
  - nvme-cli
  - parted
  - pciutils
  - psmisc
  - qemu-utils
  - smartmontools
wheels: # Debian does not have it
  ironic-python-agent==9.1.1: 90f3dbfb904d47e0ca60a098a6f7946385e6f48a0d940ed191c25ba7176fd04f
# Of the kernel's drivers only those that a server needs to be found and written to.
remove:
  - boot/initrd.img*
  - boot/System.map*
  - usr/lib/modules/*/kernel/sound
  - usr/lib/modules/*/kernel/drivers/bluetooth
  - usr/lib/modules/*/kernel/drivers/gpu
  - usr/lib/modules/*/kernel/drivers/iio
  - usr/lib/modules/*/kernel/drivers/media
  - usr/lib/modules/*/kernel/drivers/net/wireless
  - usr/lib/modules/*/kernel/drivers/staging
  - usr/share/doc/*/changelog*
