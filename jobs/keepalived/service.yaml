title: The load balancer's VIP, with failover when its host or HAProxy fails
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2}}
depends: [haproxy]
colocation: [haproxy]
packages:
  - {program: keepalived, name: keepalived, disable: keepalived.service}
check: {command: [/bin/sh, local/alive.sh], interval: 10, timeout: 5}
parameters:
  address:
    type: text
    title: The VIP on mgmt; the first deployment takes one from free_addresses
    default: ""
    pattern: '(([0-9]{1,3}\.){3}[0-9]{1,3})?'
    live: true
  router_id:
    type: integer
    title: VRRP router id; must be unique on the network
    default: 51
    minimum: 1
    maximum: 255
templates: [keepalived.conf]
