title: Redis with Sentinel failover, for your own services
driver: docker
logs: journal
count: {by_size: {"1": 1, "3": 3}}
pull: redis
stays: true
majority: true
ports: {redis: 6379, sentinel: 26379, state: dynamic}
access: {redis: clients, sentinel: clients}
checks:
  - {port: state, path: /serves}
  - {port: state, path: /alive, restart_after: 120}
  - {port: sentinel}
# Time to sync the data and discover the other sentinels before the next instance is replaced.
update: {healthy_after: 10, deadline: 180}
parameters:
  memory: {type: integer, default: 64, minimum: 16, maximum: 65536, unit: MiB, title: Maximum data size}
  down_after: {type: integer, default: 2000, minimum: 500, maximum: 60000, unit: ms, title: Timeout after which the master counts as down}
  password: {type: text, secret: true, generate: password, title: Password for clients and replication}
  consul_token: {type: text, secret: true, title: Promotes a master when the sentinels cannot}
templates: [redis.json, sentinel.json, settings.json]
consul_rules: |
  key_prefix "redis/" { policy = "write" }
  session_prefix "" { policy = "write" }
