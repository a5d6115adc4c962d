title: OpenStack Key Manager
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, mariadb, keystone, rabbitmq]
routed_by: haproxy
pull: barbican
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
# A long timeout: a worker serves one request at a time, and generating a key takes seconds.
check: {port: api, path: /healthcheck, interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 2, deadline: 180}
upgrade:
  migrate: [barbican-manage db upgrade]
  check: barbican-status upgrade check
parameters:
  workers: {type: integer, default: 1, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: barbican}}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: barbican}}
  messaging_password: {type: text, secret: true, generate: password, shared_with: {rabbitmq: barbican}}
  encryption_key: {type: text, secret: true, generate: fernet, title: "Encrypts all stored secrets; changing it makes them unreadable"}
templates: [barbican.conf]
