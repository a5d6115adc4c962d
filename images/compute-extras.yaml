title: "nova-compute and Neutron's agents, with FWaaS, VPNaaS and strongSwan"
base: compute
packages:
  - python3-neutron-vpnaas
  - conntrack
  - charon-systemd
  - strongswan-swanctl
  - libstrongswan-standard-plugins
  - libcharon-extra-plugins # ESP in userspace, for kernels without it
wheels: {neutron-fwaas==22.0.0: 2a1b0ad115731f2c51f2cfa8c3e26dad44f857152bdcd0112d8c3ae45c4c6194}
version_of: nova-compute
