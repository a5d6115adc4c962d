title: "Ceph's object gateway, for S3 and Swift: bob deploy s3"
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy, keystone]
routed_by: haproxy
needs_storage: true
packages:
  - {program: radosgw, name: radosgw}
ports: {api: dynamic}
access: {}
port_ranges:
  - {ports: 7780, access: public, all_nodes: true, title: "S3 and Swift with TLS, at the load balancer"}
https: [api]
certificates: {server: {}}
check: {port: api, path: /, interval: 5, timeout: 20, restart_after: 300}
update: {healthy_after: 2, deadline: 300}
parameters:
  quota: {type: integer, default: 100, minimum: 1, maximum: 100000000, unit: GiB, title: Quota of a project that has none of its own}
  memory: {type: integer, default: 4096, minimum: 512, maximum: 262144, unit: MiB, title: Memory limit of an instance}
  service_password: {type: text, secret: true, generate: password, shared_with: {keystone: radosgw}}
templates: [radosgw.conf]
