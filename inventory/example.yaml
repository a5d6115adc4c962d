# yaml-language-server: $schema=cluster.schema.json
#
# A cluster, as `bob init -f cluster.yaml` wants it. Lines that start with "#" are optional.
#   bob inventory check -f cluster.yaml        checks this file without touching a host
#   bob inventory schema > cluster.schema.json lets an editor check it while you type
# Relative paths count from the folder of this file.

cluster: c1                    # a DNS label; Consul datacenters are named c1-mgmt, c1-storage, ...

networks:                      # each has its own NIC on every node
  mgmt: {cidr: 10.101.0.0/24}      # required: API, catalog, DNS
  storage: {cidr: 10.102.0.0/24}   # optional
  tenant: {cidr: 10.103.0.0/24}    # optional

free_addresses: 10.101.0.200-10.101.0.249   # of mgmt, which nobody else uses: for VMs and services

# vm_network:                  # a VLAN for VMs instead of mgmt; see docs/networks.md
#   name: vms
#   vlan: 20
#   subnet: 192.168.20.0/24
#   range: 192.168.20.50-192.168.20.249   # default: the site's DHCP server gives out addresses
#   gateway: 192.168.20.1          # default: the subnet's first address; or none
#   dns: [192.168.20.1]            # default: the name servers of the hosts

# firewall:                    # see docs/security.md
#   trusted: [10.101.0.5]          # addresses or ranges that reach the internal ports
#   clients: trusted               # anyone: the database, the queue, Redis and Ceph are open to all
#   enabled: true

ssh:                           # how bare hosts are reached; needed only while a host is brought in
  user: root
  port: 22
  # key: ssh/id_ed25519            # default: your agent and your own keys
  # known_hosts: known_hosts       # default: keys are pinned at the first contact
  # proxy_jump: me@bastion         # default: what ~/.ssh/config says for the hosts
  # proxy_command: nc -x proxy %h %p

# servers: 3                   # quorum: 3 or 5; default 3, and 5 from 30 nodes
# five_servers_from: 30        # moves that border
# server_grace: 120            # seconds until another node takes the place of a lost server
# single_server: accept-no-redundancy   # one server until there are three nodes

# versions: {consul: 1.22.3, nomad: 1.11.3, consul_template: 0.42.1}

# toolchain:                   # where programs come from; default: the vendor's releases
#   mirror: https://mirror.example.net/hashicorp
#   path: /opt/tools               # a folder with ready programs
#   sha256:                        # pins of the release archives (64 hex digits)
#     consul: 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef

# registry: registry.example.net:5000   # where hosts pull images from; https://… for one with TLS

# compute_ha:                  # keeps the VMs of compute nodes alive; {} takes all defaults
#   mode: act                      # observe: judge and tell, and do nothing
#   times: {lease: 8, kill: 5, watchdog: 10, margin: 5}   # seconds; their sum is death
#   isolation: fence               # keep: a node that no server hears spares its VMs
#   confirm: 3                     # seconds for which a network has to be lost
#   hold: 10                       # seconds for which a node has to be well before it serves again
#   migrate: 600                   # seconds for VMs to move away alive
#   fences: 3                      # so often within an hour, then a person has to look
#   max_hosts: 1                   # more at once, or more than
#   max_percent: 50                # of all compute nodes, have a common cause: hands off
#   window: 180                    # seconds for which a fenced node counts as lost
#   shared_disks: false            # true: all disks of VMs are on shared storage
#   watchdog: /dev/watchdog        # or ipmi, or none
#   compute_unit: nova-compute     # its systemd unit
#   ceph_config: /etc/ceph/ceph.conf   # of the Ceph that has the disks of VMs
#   ceph_keyring: /etc/ceph/ceph.client.computeha.keyring   # none: Ceph shuts out no lost node
#   matrix:                        # mgmt, storage, tenant; this is the default
#     up up up: none
#     up up down: migrate
#     up down up: fence
#     up down down: fence
#     down up up: alert
#     down up down: fence
#     down down up: fence
#     down down down: fence

# storage: ceph                # the disks of the nodes become one storage; see docs/storage.md

nodes:                         # at least as many as servers
  - name: n1                       # a DNS label
    zone: rack-a                   # failure domain: servers are spread over zones
    addresses: {mgmt: 10.101.0.11, storage: 10.102.0.11, tenant: 10.103.0.11}
    roles: [compute]
    disks: [/dev/disk/by-id/nvme-eui.0025385b71b0c1a1]   # storage may take them whole
    vm_nic: eno2                   # without an address: the way of VMs to the outside
    bmc:                           # IPMI over LAN; optional, but it is the best proof of a dead host
      address: 10.101.0.111
      user: admin
      # port: 623
      # password_file: bmc.pass    # a file of mode 600, or
      password_env: BMC_PASSWORD   # a variable of the environment; never the password itself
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
