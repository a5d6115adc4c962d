"""Keeps the tenants' virtual machines alive when a host or one of its networks fails.

Promise: a VM never runs twice, and none stays down for want of a human while one proof is possible.

model       leases, orders, records, and how long each party waits
config      what an operator may set: times, limits, and which networks a host may lose
fencing     requests to BMCs and Ceph, and their answers
host_store  a host's lease and orders in Consul's KV, on each network
bmc/, ceph/ the fencing devices
evacuation/ what Nova has to do for a host, and in which order
restart/    the restart of a single VM whose QEMU has crashed
node/       on compute nodes: renew the lease, feed the watchdog, obey orders, self-fence
leader/     on one server: detect failures, fence, prove it, evacuate, readmit

Everything is sense -> decide -> act: `decide` is pure, and time is an argument.
"""
