title: OpenStack Bare Metal
driver: docker
logs: journal
count: 1
maximum: 1
depends: [haproxy, mariadb, keystone, rabbitmq, glance, neutron, nova, ironic-agent]
routed_by: haproxy
pull: ironic
packages: [{program: dnsmasq, name: dnsmasq-base}]
ports: {api: dynamic, files: dynamic, dhcp: 67, tftp: 69}
# Bare-metal machines boot from these before they can log in anywhere.
access: {files: public, dhcp: public, tftp: public}
https: [api]
certificates: {server: {}}
check: {port: api, path: /, interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 5, deadline: 600}
upgrade:
  migrate: [ironic-dbsync upgrade]
  online: [ironic-dbsync online_data_migrations]
  # The check loads the boot interface, which writes its files there.
  check: mkdir -p /var/lib/ironic/http /var/lib/ironic/tftp && ironic-status upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 2, title: API worker processes}
  network: {type: text, default: lan, pattern: "[A-Za-z0-9_.-]+", title: "Neutron network of the bare-metal nodes"}
  erase: {type: text, default: full, choices: [full, metadata], title: "What is erased on the disks of a released machine"}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: ironic}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: ironic}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: ironic}}
templates: [ironic.conf]
