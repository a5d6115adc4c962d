title: OpenStack Block Storage
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, mariadb, keystone, rabbitmq, glance]
routed_by: haproxy
pull: cinder
needs_storage: true
ports: {api: dynamic, workers: dynamic}
access: {}
https: [api]
certificates: {server: {}}
checks:
  - {port: api, path: /healthcheck, interval: 5, timeout: 10, restart_after: 300}
  # cinder-volume gives up if Ceph is down while it starts.
  - {port: workers, path: /, interval: 5, timeout: 15, restart_after: 300}
update: {healthy_after: 5, deadline: 600}
upgrade:
  migrate: [cinder-manage db sync --bump-versions]
  online: [cinder-manage db online_data_migrations]
  check: cinder-status upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: cinder}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: cinder}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: cinder}}
  consul_token: {type: text, secret: true, title: Elects the instance that drives the arrays}
templates: [cinder.conf]
consul_rules: |
  key "cinder/arrays" { policy = "write" }
  session_prefix "" { policy = "write" }
