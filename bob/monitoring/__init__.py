"""Metrics: the InfluxDB stores on the servers, the cluster-wide collector, and queries."""
