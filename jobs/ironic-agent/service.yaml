title: What bare machines start from the network while Ironic looks after them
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
