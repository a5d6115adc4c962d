title: "Outbound tunnel to managers, for a cluster behind NAT: bob tunnel join"
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy]
# The tunnel forwards to the HAProxy on its own node.
colocation: [haproxy]
packages:
  - {program: ssh, name: openssh-client}
ports: {health: dynamic}
access: {}
check: {port: health, path: /, restart_after: 120}
parameters:
  managers: {type: text, secret: true, title: "The managers; bob tunnel join and leave maintain it"}
  consul_token: {type: text, secret: true, title: Coordinates with the other nodes}
consul_rules: |
  key_prefix "tunnel/" { policy = "write" }
  service_prefix "tunnel-" { policy = "write" }
  session_prefix "" { policy = "write" }
  node_prefix "" { policy = "read" }
  agent_prefix "" { policy = "read" }
