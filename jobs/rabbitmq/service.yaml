title: Messages between the parts of OpenStack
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
  heartbeat: {type: integer, default: 60, minimum: 1, maximum: 60, unit: s, title: Silence after which a client is gone}
  memory: {type: integer, default: 512, minimum: 128, maximum: 65536, unit: MiB, title: "Of one instance; senders wait when it is used by more than half"}
  disk_free: {type: integer, default: 2, minimum: 1, maximum: 1000, unit: GB, title: "Left for others on the disk: senders wait when less is free"}
  cookie: {type: text, secret: true, generate: password, title: What the nodes of the cluster know each other by}
  password: {type: text, secret: true, generate: password, title: "Of the user bob, who may do everything"}
  consul_token: {type: text, secret: true, title: To find the other nodes}
templates: [kolla.json, rabbitmq.conf, definitions.json, enabled_plugins, env]
consul_rules: |
  service "rabbitmq-nodes" { policy = "write" }
  key_prefix "rabbitmq/" { policy = "write" }
  key_prefix "bob/nodes/" { policy = "read" }
  session_prefix "" { policy = "write" }
  service_prefix "" { policy = "read" }
  node_prefix "" { policy = "read" }
  agent_prefix "" { policy = "read" }
