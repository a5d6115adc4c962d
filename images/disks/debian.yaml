title: Debian 12 for virtual machines, with cloud-init
debian: bookworm
packages:
  - linux-image-6.12-cloud-amd64  # 6.1 lacks the driver of the watchdog
  - initramfs-tools
  - grub-pc-bin
  - grub-common
  - systemd-sysv
  - systemd-resolved
  - systemd-timesyncd
  - udev
  - dbus
  - openssh-server
  - sudo
  - cloud-init
  - cloud-guest-utils
  - qemu-guest-agent
  - watchdog
  - fdisk
  - iproute2
  - iputils-ping
  - less
  - nano
  - netbase
  - procps
  - curl
version_of: base-files
remove:
  - etc/ssh/ssh_host_*
  - usr/local/bin/kolla_*
  - usr/share/doc/*/changelog*
  - usr/share/locale/*/LC_MESSAGES
