title: "OpenStack Compute: APIs, scheduler, conductor, consoles"
base: osbase
packages: [nova-common, nova-scheduler, nova-conductor, nova-consoleproxy]
users: {nova: 42436}
user: nova
# The packages write the address of the building host into the configuration.
remove:
  - etc/nova/nova.conf
  - var/lib/nova/*.sqlite
  - usr/lib/x86_64-linux-gnu/libnode.so* # the console is a page for browsers
also: [nova-api]
