# yaml-language-server: $schema=cluster.schema.json
#
# An inventory for `bob init -f cluster.yaml`. Commented keys are optional.
#   bob inventory check -f cluster.yaml        checks this file without touching a host
#   bob inventory schema > cluster.schema.json lets an editor check it while you type
# Relative paths are relative to this file.

cluster: c1                    # a DNS label; Consul datacenters are named c1-mgmt, c1-storage, ...

networks:                      # each has its own NIC or VLAN on every node
  mgmt: {cidr: 10.101.0.0/24}      # required: API, catalog, DNS
  storage: {cidr: 10.102.0.0/24}   # optional
  tenant: {cidr: 10.103.0.0/24}    # optional

free_addresses: 10.101.0.200-10.101.0.249   # unused addresses on mgmt, for the VIP and VMs

# vm_network:                  # a VLAN for VMs instead of mgmt; see docs/networks.md
#   name: vms
#   vlan: 20
#   subnet: 192.168.20.0/24
#   range: 192.168.20.50-192.168.20.249   # default: the site's DHCP server assigns addresses
#   gateway: 192.168.20.1          # default: the subnet's first address; or none
#   dns: [192.168.20.1]            # default: the hosts' DNS servers

# firewall:                    # see docs/security.md
#   trusted: [10.101.0.5]          # addresses or ranges that reach the internal ports
#   clients: trusted               # anyone: MariaDB, RabbitMQ, Redis and Ceph are open to all
#   enabled: true

ssh:                           # how the workstation logs in to hosts
  user: root
  port: 22
  # key: ssh/id_ed25519            # default: your agent and your own keys
  # known_hosts: known_hosts       # default: keys are pinned at the first contact
  # proxy_jump: me@bastion         # default: what ~/.ssh/config says for the hosts
  # proxy_command: nc -x proxy %h %p

# servers: 3                   # quorum: 3 or 5; default 3, and 5 from 30 nodes
# five_servers_from: 30        # changes that threshold
# server_grace: 120            # seconds until the robot replaces a failed server
# single_server: accept-no-redundancy   # one server until there are three nodes

# versions: {consul: 1.22.3, nomad: 1.11.3, consul_template: 0.42.1}

# toolchain:                   # where binaries come from; default: the vendor's releases
#   mirror: https://mirror.example.net/hashicorp
#   path: /opt/tools               # a directory with your own binaries
#   sha256:                        # checksums of the release archives (64 hex digits)
#     consul: 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef

# registry: registry.example.net:5000   # where hosts pull images from; https://… for one with TLS

# size: small                  # keep workers and buffers at their minimum, whatever the hosts' size

# compute_ha:                  # fences failed hosts and evacuates their VMs; {} takes all defaults
#   mode: act                      # observe: only log what it would do
#   times: {lease: 8, kill: 5, watchdog: 10, margin: 5}   # the self-fencing timeline, in seconds
#   isolation: fence               # keep: a node that loses all servers keeps its VMs running
#   confirm: 3                     # seconds for which a network must be down
#   hold: 10                       # seconds for which a node must be healthy to return to service
#   migrate: 600                   # seconds allowed for live migration
#   fences: 3                      # this often within an hour, then it waits for an operator
#   max_hosts: 1                   # or auto; if more hosts fail at once, or more than
#   max_percent: 50                # this percentage, fencing is suspended
#   window: 180                    # seconds for which a fenced node counts towards these limits
#   shared_disks: false            # true: all VM disks are on shared storage
#   watchdog: /dev/watchdog        # or ipmi, or none
#   compute_unit: nova-compute     # its systemd unit
#   ceph_config: /etc/ceph/ceph.conf   # of the Ceph cluster with the VM disks
#   ceph_keyring: /etc/ceph/ceph.client.computeha.keyring   # none: no blocklisting
#   matrix:                        # mgmt, storage, tenant; this is the default
#     up up up: none
#     up up down: migrate
#     up down up: fence
#     up down down: fence
#     down up up: alert
#     down up down: fence
#     down down up: fence
#     down down down: fence

# storage: ceph                # deploy Ceph on the nodes' disks; see docs/storage.md

nodes:                         # at least as many as servers
  - name: n1                       # a DNS label
    zone: rack-a                   # failure domain: servers are spread over zones
    addresses: {mgmt: 10.101.0.11, storage: 10.102.0.11, tenant: 10.103.0.11}
    roles: [compute]
    disks: [/dev/disk/by-id/nvme-eui.0025385b71b0c1a1]   # for Ceph
    vm_nic: eno2                   # a NIC without an address, dedicated to VMs
    # vm_nic_vlan: 10              # if the switch tags mgmt on that NIC
    bmc:                           # optional, but the fastest way to fence
      address: 10.101.0.111
      # protocol: redfish          # default: ipmi
      # fingerprint: 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef   # of its certificate
      # system: System.Embedded.1  # if it manages several hosts
      user: admin
      # port: 623
      # password_file: bmc.pass    # a file of mode 600, or
      password_env: BMC_PASSWORD   # an environment variable; never the password itself
  - name: n2
    zone: rack-b
    addresses: {mgmt: 10.101.0.12, storage: 10.102.0.12, tenant: 10.103.0.12}
    roles: [compute]
    bmc: {address: 10.101.0.112, user: admin, password_env: BMC_PASSWORD}
  - name: n3
    zone: rack-c
    addresses: {mgmt: 10.101.0.13, storage: 10.102.0.13, tenant: 10.103.0.13}
    roles: [compute]
    bmc: {address: 10.101.0.113, user: admin, password_env: BMC_PASSWORD}
