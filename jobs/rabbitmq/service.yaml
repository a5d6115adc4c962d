title: Message broker for OpenStack
driver: docker
logs: journal
count: {by_size: {"1": 1, "3": 3}}
pull: rabbitmq
stays: true
majority: true
ports: {amqp: 5672, amqps: 5671, distribution: 25672, epmd: 4369, health: dynamic}
access: {amqp: clients, amqps: clients}
certificates:
  server: {}
  peer: {ca: erlang, peers: true}
check: {port: health, path: /, interval: 3, timeout: 3}
update: {healthy_after: 10, deadline: 180}
parameters:
  heartbeat: {type: integer, default: 60, minimum: 1, maximum: 60, unit: s, title: Client heartbeat timeout}
  memory: {type: integer, default: 512, minimum: 128, maximum: 65536, unit: MiB, sized: queue_memory, title: "Memory per instance; publishers are blocked above half of it"}
  disk_free: {type: integer, default: 2, minimum: 1, maximum: 1000, unit: GB, title: "Publishers are blocked below this much free disk space"}
  cookie: {type: text, secret: true, generate: password, title: Erlang cookie}
  password: {type: text, secret: true, generate: password, title: "Password of the administrator bob"}
  consul_token: {type: text, secret: true, title: Used for peer discovery}
templates: [kolla.json, rabbitmq.conf, definitions.json, enabled_plugins, env]
consul_rules: |
  service "rabbitmq-nodes" { policy = "write" }
  key_prefix "rabbitmq/" { policy = "write" }
  key_prefix "bob/nodes/" { policy = "read" }
  session_prefix "" { policy = "write" }
  service_prefix "" { policy = "read" }
  node_prefix "" { policy = "read" }
  agent_prefix "" { policy = "read" }
