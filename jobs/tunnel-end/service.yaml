title: "The manager's end of tunnels on every host: the one with the shared address has them"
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
    title: Name that leads to the shared address; clusters connect to it
    default: ""
    pattern: '([A-Za-z0-9]([A-Za-z0-9.:-]{0,251}[A-Za-z0-9])?)?'
  domain:
    type: text
    title: "Clusters get names below it; nothing: below the address"
    default: ""
    pattern: '([A-Za-z0-9]([A-Za-z0-9.-]{0,200}[A-Za-z0-9])?)?'
  port: {type: integer, default: 2222, minimum: 1, maximum: 65535, title: Where clusters connect}
  web_port: {type: integer, default: 0, minimum: 0, maximum: 65535, title: "Where users connect; 0: 443, without TLS 80"}
  certificate:
    type: text
    title: "For TLS: a file on every host, PEM, with its chain and its private key"
    default: ""
    pattern: '(/[A-Za-z0-9._/-]+)?'
  host_key: {type: text, secret: true, generate: fernet, title: By which clusters know every host of this end}
  consul_token: {type: text, secret: true, title: To keep the clusters where all hosts find them}
templates: [settings.json]
consul_rules: |
  key_prefix "tunnel-end/" { policy = "write" }
