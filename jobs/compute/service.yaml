title: nova-compute and Neutron's agents, on every host
driver: docker
logs: journal
count: {per_node: 1}
depends: [keystone, rabbitmq, glance, placement, neutron, nova]
packages:
  - {program: ovs-vswitchd, name: openvswitch-switch}
  - {program: libvirtd, name: libvirt-daemon-system, disable: libvirt-guests.service}
  - {program: qemu-system-x86_64, name: qemu-system-x86}
  - {program: /usr/share/OVMF, name: ovmf}
  - {program: swtpm_setup, name: swtpm-tools}
pull: compute
pull_variants: [compute-extras]
ports: {state: dynamic}
access: {}
port_ranges:
  - {ports: 4789, protocol: udp, title: VXLAN}
  - {ports: 5900-6299, title: VNC consoles}
  - {ports: 10809, title: "NBD with TLS, while a local disk is backed up or restored"}
  - {ports: 16514, title: libvirt}
  - {ports: 49152-49215, title: live migration}
certificates:
  qemu: {ca: qemu, addresses: true}
check: {port: state, path: /health, interval: 5, timeout: 5}
update: {healthy_after: 5, deadline: 600}
parameters:
  cpu_model: {type: text, default: shared, pattern: "[A-Za-z0-9_.-]+", title: "CPU of VMs: shared (the best that all hosts have), host-model, host-passthrough, or a libvirt model"}
  cpu_ratio: {type: number, default: 4, minimum: 1, maximum: 64, title: vCPUs per physical CPU}
  memory_ratio: {type: number, default: 1, minimum: 0.5, maximum: 4, title: Memory overcommit ratio}
  disk_ratio: {type: number, default: 2, minimum: 0.5, maximum: 20, title: "Overcommit ratio of thin disks on Ceph"}
  reserved_memory: {type: integer, default: 4608, minimum: 512, maximum: 1048576, unit: MiB, sized: reserved_memory, title: "Reserved for the system and the services; the OSDs' memory is added"}
  multipath: {type: boolean, default: false, title: "Use all paths to an array's volumes; needs multipath-tools on every host"}
  extensions: {type: text, default: "", pattern: "((firewall|port-forwarding|qos|vpn)(,|$))*", title: "Optional network services; set by bob deploy and bob undeploy"}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: compute}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: compute}}
  metadata_secret: {type: text, secret: true, generate: password, shared_with: {nova: metadata}, title: Shared secret of the metadata proxy}
  consul_token: {type: text, secret: true, title: "Reads the inventory and publishes the host's capabilities"}
templates: [nova.conf, neutron.conf, router.conf, capacity.json]
consul_rules: |
  key "bob/cluster" { policy = "read" }
  key_prefix "bob/nodes/" { policy = "read" }
  key_prefix "compute/hosts/" { policy = "write" }
