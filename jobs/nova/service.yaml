title: OpenStack Compute
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2, "30": 3, "100": 5}}
depends: [haproxy, mariadb, keystone, rabbitmq, placement, glance, neutron]
routed_by: haproxy
pull: nova
ports: {api: dynamic, metadata: 8775, console: dynamic, workers: dynamic}
access: {}
https: [api, metadata, console]
certificates:
  server: {names: [nova-metadata.service.consul, nova-console.service.consul]}
  vnc: {ca: qemu}
# `/` needs no token. Timeouts are long because a worker serves one request at a time, and starting
# a VM takes seconds.
checks:
  - {port: api, path: /, interval: 5, timeout: 10, restart_after: 300}
  - {port: workers, path: /, interval: 5, timeout: 15, restart_after: 300}
update: {healthy_after: 5, deadline: 600}
upgrade:
  migrate: [nova-manage api_db sync, nova-manage db sync]
  online: [nova-manage db online_data_migrations]
  check: nova-status upgrade check
  reload: [conductor]
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  pci_devices: {type: text, default: "", pattern: "([a-z][a-z0-9-]*=[0-9a-f]{4}:[0-9a-f]{4}(:pf)?(,(?=.)|$))*", title: "PCI devices to pass through, like gpu=10de:2204,usb=1912:0014"}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: nova}}
  api_database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: nova_api}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: nova}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: nova}}
  metering_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: bob_metering}, title: Reads Nova's notifications}
templates: [nova.conf]
