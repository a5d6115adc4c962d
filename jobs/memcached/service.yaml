title: In-memory cache, without authentication
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2, "3": 3}}
pull: memcached
ports: {memcached: 11211}
access: {}
check: {port: memcached, restart_after: 120}
parameters:
  memory: {type: integer, default: 64, minimum: 16, maximum: 65536, unit: MiB, title: Size of the cache}
  connections: {type: integer, default: 1024, minimum: 64, maximum: 65536, title: Maximum connections}
templates: [kolla.json]
