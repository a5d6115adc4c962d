title: "The HTTP entry: /<service>/ leads to the passing instances of a service"
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
packages:
  - {program: haproxy, name: haproxy, disable: haproxy.service}
ports: {http: 8080}
check: {port: http, path: /health, interval: 3, timeout: 3, restart_after: 120}
templates: [haproxy.cfg, tcp.cfg]
