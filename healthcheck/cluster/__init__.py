"""Cluster-wide health checks, run by one server at a time."""
