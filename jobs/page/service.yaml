title: "Example of the exec driver: a static page"
driver: exec
count: 1
depends: [haproxy]
routed_by: haproxy
packages:
  - {program: busybox, name: busybox-static}
ports: {http: dynamic}
access: {}
check: {port: http, path: /index.html, restart_after: 120}
parameters:
  text: {type: text, default: Hello, title: Text of the page}
templates: [index.html]
