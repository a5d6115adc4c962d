title: OpenStack Placement
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2, "30": 3, "100": 5}}
depends: [haproxy, mariadb, keystone]
routed_by: haproxy
pull: placement
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
check: {port: api, path: "/", interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 2, deadline: 180}
upgrade:
  migrate: [placement-manage db sync]
  online: [placement-manage db online_data_migrations]
  check: placement-status upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: placement}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: placement}}
templates: [placement.conf]
