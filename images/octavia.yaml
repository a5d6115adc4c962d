title: "OpenStack Load Balancing: the API"
base: osbase
packages: [python3-octavia, octavia-common]
users: {octavia: 42437}
user: octavia
remove: [etc/octavia/octavia.conf, var/lib/octavia/*.sqlite]
also: [octavia-api]
