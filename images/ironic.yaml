title: "OpenStack Bare Metal: API, conductor and boot files"
base: compute # Nova sees machines by a nova-compute of their own
packages: [ironic-common, dnsmasq-base, ipxe, busybox]
version_of: python3-ironic
users: {ironic: 42422}
user: ironic
remove: [etc/ironic/ironic.conf, var/lib/ironic/*.sqlite, var/lib/ironic/ironicdb*]
