title: Zed's management commands, with the libraries of all services
base: osbase
packages:
  - nova-common
  - neutron-common
  - keystone
  - glance-common
  - placement-common
  - cinder-common
  - heat-common
  - barbican-common
  - ironic-common
users: {barbican: 42403, cinder: 42407, glance: 42415, heat: 42418, ironic: 42422, keystone: 42425, neutron: 42435, nova: 42436, placement: 42482}
remove:
  - etc/barbican/barbican.conf
  - etc/cinder/cinder.conf
  - etc/glance/glance-*.conf
  - etc/heat/heat.conf
  - etc/ironic/ironic.conf
  - etc/keystone/*-keys/*
  - etc/neutron/neutron.conf
  - etc/nova/nova.conf
  - var/lib/*/*.db
  - var/lib/*/*.sqlite
