title: "OpenStack Block Storage: API, scheduler and volume service"
base: osbase
packages: [cinder-common, qemu-utils, python3-rbd, python3-rados, ceph-common]
users: {cinder: 42407}
user: cinder
# The package writes the address of the building host into the configuration.
remove: [etc/cinder/cinder.conf, var/lib/cinder/*.sqlite, var/lib/cinder/*.db]
