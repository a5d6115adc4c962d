title: "OpenStack Bare Metal: API, conductor and boot files"
base: compute # Nova sees machines by a nova-compute of their own
packages: [ironic-common, dnsmasq-base, ipxe, busybox]
version_of: python3-ironic
users: {ironic: 42422}
user: ironic
remove: [etc/ironic/ironic.conf, var/lib/ironic/*.sqlite, var/lib/ironic/ironicdb*]
patches:
  # In 1:29.0.5-0+deb13u4, any update of a node makes it its own parent, which hides it from Nova.
  usr/lib/python3/dist-packages/ironic/api/controllers/v1/node.py:
    "corrected_values['parent_node'] = parent_node.uuid":
      "if parent_node is not rpc_node: corrected_values['parent_node'] = parent_node.uuid"
