"""Compute HA: keeps tenants' VMs running when a host or one of its networks fails.

Guarantee: a VM never runs twice, and none stays down waiting for an operator while any proof of
fencing is obtainable.

model       leases, orders, records and timeouts
config      operator settings: times, limits, and which networks a host may lose
fencing     requests to BMCs and Ceph, and their responses
host_store  a host's lease and orders in Consul's KV, on each network
bmc/, ceph/ the fencing devices
evacuation/ the Nova calls for a host, and their order
restart/    the restart of a single VM whose QEMU has crashed
node/       on compute nodes: renew the lease, feed the watchdog, obey orders, self-fence
leader/     on one server: detect failures, fence, prove it, evacuate, readmit

Everything is sense -> decide -> act: `decide` is pure, and time is an argument.
"""
