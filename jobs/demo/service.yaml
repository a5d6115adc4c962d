title: A page that names the instance and the host that answered
driver: docker
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy]
routed_by: haproxy
packages:
  - {program: docker, name: docker.io}
image: bob-demo
ports: {http: dynamic}
access: {}
check: {port: http, path: /health}
parameters:
  greeting: {type: text, default: Hello, title: What the page says, live: true}
