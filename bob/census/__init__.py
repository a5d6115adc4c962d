"""Reads all VMs, hosts and projects of the cloud, cheaply enough for a daemon."""
