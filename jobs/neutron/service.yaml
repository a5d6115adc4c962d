title: OpenStack Networking
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2, "30": 3, "100": 5}}
depends: [haproxy, mariadb, keystone, rabbitmq]
routed_by: haproxy
pull: neutron
pull_variants: [neutron-extras]
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
check: {port: api, path: "/healthcheck", interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 5, deadline: 300}
upgrade:
  migrate: [neutron-db-manage --config-file /etc/neutron/neutron.conf upgrade heads]
  check: neutron-status --config-file /etc/neutron/neutron.conf upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  mtu: {type: integer, default: 1500, minimum: 1280, maximum: 9216, unit: bytes, title: MTU of the physical network}
  extensions: {type: text, default: "", pattern: "((firewall|port-forwarding|qos|vpn)(,|$))*", title: "Optional network services; set by bob deploy and bob undeploy"}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: neutron}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: neutron}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: neutron}}
templates: [neutron.conf]
