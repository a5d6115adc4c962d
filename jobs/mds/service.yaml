title: "CephFS metadata servers: bob deploy shares"
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
maximum: 3
needs_storage: true
packages:
  - {program: ceph-mds, name: ceph-mds}
update: {healthy_after: 10, deadline: 300}
parameters:
  cache: {type: integer, default: 1024, minimum: 128, maximum: 131072, unit: MiB, title: Metadata cache of the active server}
