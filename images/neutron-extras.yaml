title: "OpenStack Networking with FWaaS and VPNaaS"
base: neutron
packages: [python3-neutron-vpnaas]
wheels: {neutron-fwaas==22.0.0: 2a1b0ad115731f2c51f2cfa8c3e26dad44f857152bdcd0112d8c3ae45c4c6194}
version_of: neutron-common
user: neutron
