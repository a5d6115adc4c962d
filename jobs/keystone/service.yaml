title: OpenStack Identity
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2, "30": 3, "100": 5}}
depends: [haproxy, mariadb]
routed_by: haproxy
anti_affinity: [mariadb]
pull: keystone
ports: {api: dynamic}
access: {}
https: [api]
certificates: {server: {}}
# A long timeout: marking a busy instance as down would overload the others in turn.
check: {port: api, path: /v3, interval: 5, timeout: 10, restart_after: 300}
update: {healthy_after: 2, deadline: 180}
upgrade:
  migrate: [keystone-manage db_sync]
  check: keystone-status upgrade check
parameters:
  public_address: {type: text, default: "", pattern: "((https://)?[A-Za-z0-9.-]+(:[0-9]+)?)?", live: true, title: "Public host and port of all APIs, with https:// for TLS; empty: the VIP, or a node with HAProxy"}
  region: {type: text, default: RegionOne, pattern: "[A-Za-z0-9_-]+", title: Name of the region}
  workers: {type: integer, default: 2, minimum: 1, maximum: 64, sized: workers, title: Worker processes per instance}
  token_seconds: {type: integer, default: 3600, minimum: 300, maximum: 604800, unit: s, title: Token lifetime}
  hash_rounds: {type: integer, default: 12, minimum: 4, maximum: 31, title: Cost factor of password hashes}
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: keystone}}
  admin_password: {type: text, secret: true, generate: password, title: Password of the user admin}
  fernet_0: {type: text, secret: true, generate: fernet, title: Staged Fernet key}
  fernet_1: {type: text, secret: true, generate: fernet, title: Secondary Fernet key}
  fernet_2: {type: text, secret: true, generate: fernet, title: Primary Fernet key}
  credential_0: {type: text, secret: true, generate: fernet, title: Encrypts stored credentials}
templates: [kolla.json, keystone.conf, settings.json]
