"""Collects the metrics of this host and its VMs, while monitoring is deployed."""
