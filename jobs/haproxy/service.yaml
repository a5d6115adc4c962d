title: "The load balancer: routes /<service>/ to the healthy instances of a service"
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
packages:
  - {program: haproxy, name: haproxy, disable: haproxy.service}
ports: {http: 8080, internal: 8598}
access: {http: public}
certificates:
  public: {ca: public, addresses: true}
  server: {}
check: {port: http, path: /health, interval: 3, timeout: 3, restart_after: 120}
parameters:
  https_port: {type: integer, default: 443, minimum: 1, maximum: 19999, live: true, title: Public HTTPS port}
  plain_http: {type: boolean, default: true, live: true, title: "Also serve plain HTTP, on port 8080 and the services' own ports"}
templates: [haproxy.cfg, tcp.cfg]
