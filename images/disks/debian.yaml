title: Debian for virtual machines, with cloud-init
debian: trixie
packages:
  - linux-image-cloud-amd64
  - initramfs-tools
  - grub-pc-bin
  - grub-common
  - systemd-sysv
  - systemd-resolved
  - systemd-timesyncd
  - udev
  - dbus
  - openssh-server
  - login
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
