title: Serves Ironic's deploy ramdisk for network boot
driver: docker
logs: journal
count: 1
depends: [haproxy]
routed_by: haproxy
pull: ironic-agent
ports: {files: dynamic}
access: {}
check: {port: files, path: /ramdisk}
update: {healthy_after: 2, deadline: 600}
