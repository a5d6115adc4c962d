title: OpenStack Image service
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
maximum_pinned: 1
depends: [haproxy, mariadb, keystone]
routed_by: haproxy
pull: glance
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
check: {port: api, path: "/healthcheck", interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 2, deadline: 180}
upgrade:
  migrate: [glance-manage db_sync]
  check: glance-status --config-file /etc/glance/glance-api.conf upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: glance}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: glance}}
templates: [glance-api.conf]
stays: without_storage
