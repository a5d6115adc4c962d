title: OpenStack Orchestration, stacks from templates
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, mariadb, keystone, rabbitmq, nova, neutron]
routed_by: haproxy
pull: heat
ports: {api: dynamic, workers: dynamic}
access: {}
https: [api]
certificates: {server: {}}
checks:
  - {port: api, path: /healthcheck, interval: 5, timeout: 10, restart_after: 300}
  - {port: workers, path: /, interval: 5, timeout: 15, restart_after: 300}
update: {healthy_after: 5, deadline: 600}
upgrade:
  migrate: [heat-manage db_sync]
  check: heat-status upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: heat}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: heat}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: heat}}
  domain_password: {type: text, secret: true, generate: password, title: Password of the stack domain's admin}
  encryption_key: {type: text, secret: true, generate: password, pattern: "[A-Za-z0-9]{32}", title: "Encrypts hidden stack parameters; changing it makes them unreadable"}
templates: [heat.conf]
