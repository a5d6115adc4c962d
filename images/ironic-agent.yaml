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
  - ironic-python-agent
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
  # The ramdisk may fill half of a machine's memory. The agent uses none of these dependencies.
  - usr/bin/qemu-system-*
  - usr/bin/virt-*
  - usr/lib/git-core
  - usr/lib/*/libgallium-*
  - usr/lib/*/libLLVM*
  - usr/lib/*/libz3*
  - usr/share/qemu
