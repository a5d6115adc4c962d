title: An API that takes a second for each request, and no CPU
driver: raw_exec
count: 1
depends: [haproxy]
routed_by: haproxy
ports: {http: dynamic}
check: {port: http}
