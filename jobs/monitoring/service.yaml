title: Metrics and metering, in InfluxDB on the servers
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
# Pinned, so that a relay delivers its buffered data when it returns.
stays: true
depends: [haproxy]
routed_by: haproxy
packages:
  - {program: influxd, name: influxdb, mask: influxdb.service}
  - {program: ipmitool, name: ipmitool, mask: ipmievd.service}
  - {program: smartctl, name: smartmontools, mask: smartmontools.service}
ports: {api: dynamic, health: dynamic}
access: {}
https: [api]
port_ranges:
  - {ports: 8586, title: InfluxDB, all_nodes: true} # each server has a store
certificates:
  server: {}
  store: {names: [monitoring-store.service.consul]}
check: {port: health, path: /, interval: 5, timeout: 5}
update: {deadline: 180}
parameters:
  raw_days: {type: integer, default: 7, minimum: 1, maximum: 3650, unit: days, live: true, title: Retention at full resolution}
  hourly_days: {type: integer, default: 400, minimum: 7, maximum: 3650, unit: days, live: true, title: Retention of hourly means}
  store_size: {type: integer, default: 10240, minimum: 256, maximum: 10485760, unit: MiB, live: true, title: "Disk limit of each store; the oldest metrics go first"}
  buffer_minutes: {type: number, default: 120, minimum: 0.1, maximum: 10080, unit: minutes, live: true, title: "A store that is down for longer takes a full copy"}
  buffer_size: {type: integer, default: 1024, minimum: 32, maximum: 102400, unit: MiB, live: true, title: Disk limit of each relay}
  reader_password: {type: text, secret: true, generate: password, title: "Password of the login reader, for Prometheus and Grafana"}
  relay_password: {type: text, secret: true, generate: password}
  collector_password: {type: text, secret: true, generate: password}
  robot_password: {type: text, secret: true, generate: password}
