title: A page by the exec driver, a program of the host in a folder of its own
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
  text: {type: text, default: Hello, title: What the page says}
templates: [index.html]
