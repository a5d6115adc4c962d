title: "nova-compute and Neutron's agents"
base: nova
packages:
  - nova-compute
  - nova-compute-ironic # of all hypervisors the one that brings no other daemon along; libvirt is the host's
  - python3-libvirt
  - python3-rbd
  - ceph-common # Nova asks the command `ceph` for monitors and free space
  - genisoimage
  - neutron-openvswitch-agent
  - neutron-l3-agent
  - neutron-dhcp-agent
  - neutron-metadata-agent
  - ethtool # for ends of networks in namespaces
users: {neutron: 42435}
remove: [etc/nova/nova.conf, etc/neutron/neutron.conf, var/lib/nova/*.sqlite, var/lib/neutron/*.sqlite, etc/iscsi/initiatorname.iscsi]
