title: A test page that shows which instance and host responded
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
  greeting: {type: text, default: Hello, title: Text of the page, live: true}
