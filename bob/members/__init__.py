"""Cluster membership: adding, promoting, demoting, maintaining and removing nodes."""
