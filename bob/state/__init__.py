"""Cluster state: the workstation's files, the records in Consul, and live views."""
