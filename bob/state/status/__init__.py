"""Cluster status: `sense` gathers a snapshot, and the pure function `decide` evaluates it."""
