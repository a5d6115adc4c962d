title: MariaDB Galera cluster on three nodes
driver: docker
logs: journal
count: {by_size: {"1": 1, "3": 3}}
pull: mariadb
pull_needs: [mariadb-backup] # the image of 0.1.0 can neither join a cluster nor back up
stays: true
majority: true
maximum: 5
packages:
  - {program: haproxy, name: haproxy, disable: haproxy.service}
# Clients use the `mysql` port, which is proxied to the current writer.
ports: {mysql: 3306, server: 3307, health: 3308, group: 4567, changes: 4568, copy: 4444}
access: {mysql: clients, server: clients}
port_ranges:
  - {ports: 3309, title: "backups, with a client certificate", access: public}
certificates:
  server: {}
  peer: {ca: galera, peers: true}
checks:
  - {port: health, path: /, interval: 3, timeout: 3}
  - {port: mysql, interval: 5, timeout: 3}
update: {healthy_after: 5, deadline: 1800}
config_update: pinned
parameters:
  buffer_pool: {type: integer, default: 64, minimum: 16, maximum: 1048576, unit: MiB, sized: buffer_pool, title: InnoDB buffer pool size}
  max_connections: {type: integer, default: 500, minimum: 50, maximum: 100000, sized: connections, title: Maximum client connections}
  write_cache: {type: integer, default: 128, minimum: 32, maximum: 1048576, unit: MiB, sized: write_cache, title: "Galera's gcache, for incremental state transfers"}
  wait_minutes: {type: number, default: 15, minimum: 0, maximum: 10080, unit: minutes, title: "After a power cut, wait for a node that may have newer data; 0: until an operator decides"}
  backup_hours: {type: number, default: 24, minimum: 0, maximum: 8760, unit: hours, live: true, title: "Backup interval; 0: no automatic backups"}
  backups_kept: {type: integer, default: 7, minimum: 1, maximum: 1000, live: true, title: Number of backups to keep}
  consul_token: {type: text, secret: true, title: Coordinates with the other nodes}
templates: [kolla.json, bob.cnf, databases.sql, settings.json, entry.cfg]
consul_rules: |
  key_prefix "galera/mariadb/" { policy = "write" }
  session_prefix "" { policy = "write" }
