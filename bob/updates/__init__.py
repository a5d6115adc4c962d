"""Rolling package updates of the hosts, and the balancing of VMs afterwards."""
