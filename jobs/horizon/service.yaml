title: OpenStack Dashboard
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, mariadb, keystone]
routed_by: haproxy
pull: horizon
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
check: {port: api, path: /auth/login/, interval: 15, timeout: 10, restart_after: 300}
update: {healthy_after: 5, deadline: 300}
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  ask_domain: {type: boolean, default: false, title: "The login asks for a domain, which directory users need"}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: horizon}}
  secret_key: {type: text, secret: true, generate: password, title: Signs cookies}
templates: [local_settings.py]
