title: Namespaces on project networks, for load balancers, gateways and Kubernetes
driver: raw_exec
logs: journal
count: {per_node: 1}
depends: [compute]
packages:
  - {program: haproxy, name: haproxy, disable: haproxy.service}
  - {program: keepalived, name: keepalived, disable: keepalived.service}
  - {program: ethtool, name: ethtool}
  - {program: sysctl, name: procps}
  - {program: wg, name: wireguard-tools}
  - {program: wireguard-go, name: wireguard-go}
ports: {state: dynamic}
access: {}
check: {port: state, path: /health, interval: 5, timeout: 5, restart_after: 300}
update: {healthy_after: 2, deadline: 600}
parameters:
  cores: {type: integer, default: 1, minimum: 1, maximum: 32, title: Cores that one project may use on a host}
  memory: {type: integer, default: 1024, minimum: 128, maximum: 65536, unit: MiB, title: Memory that one project may use on a host}
  connections: {type: integer, default: 8000, minimum: 100, maximum: 250000, title: Concurrent connections of a load balancer}
  consul_token: {type: text, secret: true, title: Reads the hosts' assignments and publishes their state}
consul_rules: |
  key_prefix "bob/secret/netns/hosts/" { policy = "read" }
  key_prefix "netns/status/hosts/" { policy = "write" }
  key_prefix "netns/counters/" { policy = "write" }
  key_prefix "netns/erase/" { policy = "write" }
