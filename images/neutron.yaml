title: "OpenStack Networking: API and RPC server"
base: osbase
packages: [neutron-common]
users: {neutron: 42435}
user: neutron
remove: [etc/neutron/neutron.conf, var/lib/neutron/*.sqlite]
also: [neutron-server]
