title: Serves Ironic's deploy ramdisk for network boot
driver: docker
logs: journal
count: 1
depends: [haproxy]
routed_by: haproxy
pull: ironic-agent
ports: {files: dynamic}
access: {}
# Consul stores the response, and cannot serve a check whose output is not UTF-8.
check: {port: files, path: /healthcheck}
update: {healthy_after: 2, deadline: 600}
