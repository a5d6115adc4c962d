title: "Highly available tunnel manager, active on the host with the VIP"
driver: raw_exec
logs: journal
count: {per_node: 1}
depends: [keepalived]
packages:
  - {program: haproxy, name: haproxy, disable: haproxy.service}
ports: {health: dynamic}
access: {}
check: {port: health, path: /, restart_after: 120}
parameters:
  address:
    type: text
    title: DNS name of the VIP; clusters connect to it
    default: ""
    pattern: '([A-Za-z0-9]([A-Za-z0-9.:-]{0,251}[A-Za-z0-9])?)?'
  domain:
    type: text
    title: "Parent domain of the clusters' names; empty: the address"
    default: ""
    pattern: '([A-Za-z0-9]([A-Za-z0-9.-]{0,200}[A-Za-z0-9])?)?'
  port: {type: integer, default: 2222, minimum: 1, maximum: 65535, title: SSH port for clusters}
  web_port: {type: integer, default: 0, minimum: 0, maximum: 65535, title: "Port for users; 0: 443, or 80 without TLS"}
  certificate:
    type: text
    title: "For TLS: a PEM file on every host, with certificate, chain and private key"
    default: ""
    pattern: '(/[A-Za-z0-9._/-]+)?'
  host_key: {type: text, secret: true, generate: fernet, title: SSH host key that all manager hosts share}
  consul_token: {type: text, secret: true, title: Stores the list of clusters}
templates: [settings.json]
consul_rules: |
  key_prefix "tunnel-end/" { policy = "write" }
