title: An address for the HTTP entry that moves to another host when its host or haproxy fails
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
    title: The shared address on the mgmt network; the first deployment takes a free one of the inventory
    default: ""
    pattern: '(([0-9]{1,3}\.){3}[0-9]{1,3})?'
    live: true
  router_id:
    type: integer
    title: Number of the group; each on a network has its own
    default: 51
    minimum: 1
    maximum: 255
templates: [keepalived.conf]
