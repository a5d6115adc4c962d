title: OpenStack Load Balancing, with Bob's HAProxy provider
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, mariadb, keystone, neutron, netns]
routed_by: haproxy
pull: octavia
ports: {api: dynamic, provider: dynamic}
access: {}
https: [api]
certificates: {server: {}}
checks:
  - {port: api, path: /, interval: 5, timeout: 10, restart_after: 300}
  - {port: provider, path: /health, interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 2, deadline: 600}
upgrade:
  migrate: [octavia-db-manage --config-file /etc/octavia/octavia.conf upgrade head]
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: octavia}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: octavia}}
  consul_token: {type: text, secret: true, title: Publishes the load balancers and reads their state}
templates: [octavia.conf]
consul_rules: |
  key_prefix "bob/secret/netns/groups/lb-" { policy = "write" }
  key_prefix "netns/" { policy = "read" }
  key "netns/octavia" { policy = "write" }
  session_prefix "" { policy = "write" }
